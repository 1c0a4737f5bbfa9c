ARG BASE=debian:12-slim
FROM $BASE

ARG PACKAGES="ca-certificates gunicorn python3-flask python3-boto3"
RUN dpkg --status $PACKAGES >/dev/null 2>&1 || { \
        apt-get update && \
        DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES && \
        rm -rf /var/lib/apt/lists/*; }

# An empty volume gets the owner of this folder.
RUN install -d -o nobody /uploads
WORKDIR /app
COPY --chown=nobody app.py .
USER nobody
CMD ["gunicorn", "--bind=:8000", "--threads=8", "app:app"]
