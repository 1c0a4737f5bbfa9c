# A usual Django project. It has no health check.
x-app: &app
  build: .
  restart: always
  environment: {DATABASE_PASSWORD: "${DATABASE_PASSWORD}"}
  depends_on:
    redis: {condition: service_started}
    migrate: {condition: service_completed_successfully}

services:
  web:
    <<: *app
    command: gunicorn --bind 0.0.0.0:8000 --workers 2 shop.wsgi
    volumes: [media:/media]
    x-routes: [{host: shop.test, port: 8000}]
    deploy: {update_config: {order: start-first}}
  worker:
    <<: *app
    command: python3 -m celery --app shop.tasks worker --pool solo
    volumes: [media:/media]
  beat:
    <<: *app
    command: python3 -m celery --app shop.tasks beat --schedule /tmp/schedule
  migrate:
    <<: *app
    command: python3 -m django migrate
    restart: on-failure
    depends_on: [db]
  db:
    image: postgres
    restart: always
    environment: {POSTGRES_PASSWORD: "${DATABASE_PASSWORD}", PGDATA: /var/lib/postgresql/data}
    stop_signal: SIGINT
    ports: ["0.0.0.0:5432:5432"]
    volumes: [data:/var/lib/postgresql/data]
  redis:
    build: redis
    restart: always

volumes: {media: {}, data: {}}
