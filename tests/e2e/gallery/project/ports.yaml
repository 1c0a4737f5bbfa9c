# Node on a published port, without a route.
services:
  web:
    build: node
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    ports: ["${PORT}:3000"]
    environment: {CACHE_HOST: cache}
    depends_on:
      cache: {condition: service_started}
      migrate: {condition: service_completed_successfully}
  migrate:
    build: node
    command: sh migrate.sh
    restart: "no"
  cache:
    image: servers
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: unless-stopped
