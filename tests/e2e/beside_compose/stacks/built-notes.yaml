services:
  notes:
    build:
      context: .
      args: {VERSION: "${VERSION}"}
    restart: always
    volumes: [data:/data]
    ports: ["8000:8000"]
    deploy: {update_config: {monitor: 1s}}
  stats:
    image: busybox
    pull_policy: never
    init: true
    command: ${STATS:-sleep} 1d
    depends_on: [notes]

volumes:
  data:
