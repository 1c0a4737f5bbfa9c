# The pause stands for a busy host: a check that does not wait for its interval creates the cookie first, as root.
services:
  mq:
    image: rabbitmq:1
    pull_policy: never
    restart: "no"
    command: [sh, -c, sleep 15 && exec rabbitmq-server]
    volumes: [data:/var/lib/rabbitmq]
    healthcheck: {test: rabbitmq-diagnostics -q ping, interval: 90s, timeout: 60s}

volumes:
  data:
