# nginx before php-fpm. PHP names the assets and nginx serves them, so both images change with the code.
services:
  proxy:
    build: {context: php, target: nginx}
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    depends_on: [fpm]
    x-routes: [{host: "${SITE}", port: 80}]
  fpm:
    build: {context: php, target: fpm}
    deploy: {update_config: {order: start-first}}
    restart: unless-stopped
    environment: {CACHE_HOST: cache}
    depends_on:
      cache: {condition: service_started}
      migrate: {condition: service_completed_successfully}
  migrate:
    build: {context: php, target: fpm}
    command: sh migrate.sh
    restart: "no"
  cache:
    image: servers
    command: [redis-server, --protected-mode, "no", --save, ""]
    restart: unless-stopped
