FROM servers
ENV PYTHONUNBUFFERED=1
WORKDIR /app
COPY . .
EXPOSE 8000
CMD ["uvicorn", "--host", "0.0.0.0", "--lifespan", "off", "--no-access-log", "api:application"]
