# A shop with a database, a worker, a migration and a cron job. It has no health check and no `update_config`.
x-app: &app
  image: django
  working_dir: /app
  configs: [{source: code, target: /app/shop.py}]
  restart: always

x-released: &released
  <<: *app
  environment: {VERSION: "${VERSION}"}
  labels: {version: "${VERSION}"}
  depends_on:
    migrate: {condition: service_completed_successfully}

services:
  web:
    <<: *released
    command: gunicorn --bind 0.0.0.0:8000 --threads 60 shop:application
    deploy: {replicas: 2}
    x-routes: [{host: shop.test, port: 8000}]
  worker:
    <<: *released
    command: python3 shop.py work
    init: true
  migrate:
    <<: *released
    command: python3 shop.py migrate
    restart: on-failure
    depends_on: [db]
  tidy:
    <<: *app
    command: python3 shop.py tidy
    restart: "no"
    x-cron: "*/15 * * * * *"
  db:
    image: postgres
    restart: always
    environment: {POSTGRES_PASSWORD: secret, PGDATA: /var/lib/postgresql/data}
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data]

configs:
  code: {file: shop.py}

volumes: {data: {}}
