# nginx before Node. The backend has no `expose`, and nginx resolves its name once.
services:
  proxy:
    build: node-nginx
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    depends_on: [backend]
    x-routes: [{host: "${SITE}", port: 80}]
  backend:
    build: node
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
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
