services:
  redis:
    image: redis:${VERSION}
    pull_policy: never
    restart: always
    environment: {SETTING: "${SETTING}"}
    command: redis-server --appendonly yes # writes to the unnamed volume of the image
    deploy: {update_config: {monitor: 1s}}
