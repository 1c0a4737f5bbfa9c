FROM django
ENV DJANGO_SETTINGS_MODULE=shop.settings PYTHONUNBUFFERED=1
WORKDIR /app
COPY gunicorn.conf.py .
COPY shop shop
