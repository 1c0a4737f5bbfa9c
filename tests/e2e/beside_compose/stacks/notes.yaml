services:
  notes:
    image: notes:${VERSION}
    pull_policy: never
    restart: always
    environment: {SETTING: "${SETTING}"}
    volumes: [data:/data]
    ports: ["8000:8000"]
    deploy: {update_config: {monitor: 1s}}

volumes:
  data:
