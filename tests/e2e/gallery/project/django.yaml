# Django with a queue and a worker. Its replicas serve the assets themselves.
services:
  web:
    build: django
    restart: unless-stopped
    environment: {CACHE_HOST: cache}
    depends_on:
      cache: {condition: service_started}
      migrate: {condition: service_completed_successfully}
      queue: {condition: service_started}
    deploy: {replicas: 2}
    x-routes: [{host: "${SITE}", port: 8000}]
  worker:
    build: django
    command: rq worker --url redis://queue
    restart: unless-stopped
    depends_on:
      migrate: {condition: service_completed_successfully}
      queue: {condition: service_started}
  migrate:
    build: django
    command: sh migrate.sh
    restart: "no"
  queue:
    image: servers
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: unless-stopped
  cache:
    image: servers
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: unless-stopped
