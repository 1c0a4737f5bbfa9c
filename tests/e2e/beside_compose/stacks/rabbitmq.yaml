services:
  mq:
    image: rabbitmq:${VERSION}
    pull_policy: never
    restart: always
    environment: {SETTING: "${SETTING}"}
    volumes: [data:/var/lib/rabbitmq]
    deploy: {update_config: {monitor: 1s}}

volumes:
  data:
