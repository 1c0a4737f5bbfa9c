# Node with a pool of keep-alive connections to an API on uvicorn, which has no assets.
services:
  frontend:
    build: pool
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    environment: {API_URL: "http://backend:8000"}
    depends_on: [backend]
    x-routes: [{host: "${SITE}", port: 3000}]
  backend:
    build: uvicorn
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    environment: {CACHE_HOST: cache}
    depends_on:
      cache: {condition: service_started}
      migrate: {condition: service_completed_successfully}
  migrate:
    build: uvicorn
    command: sh migrate.sh
    restart: "no"
  cache:
    image: servers
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: unless-stopped
