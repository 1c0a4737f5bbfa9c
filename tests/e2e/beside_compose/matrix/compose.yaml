# Each service shows one thing. `probe` explains the commands, and probe_images.py the images.
x-variables: &variables
  JOURNAL: ${JOURNAL}
  SETTING: ${SETTING}
x-without-policy: &without-policy
  image: probe:${VERSION}
  pull_policy: never
  environment: *variables
  deploy: {update_config: {monitor: 1s}}
x-service: &service
  <<: *without-policy
  restart: unless-stopped

services:
  # These three start in this order.
  named:
    <<: *service
    image: probe-with-user:${VERSION}
    command: named write=/srv/data delay=1 port=8000
    volumes: [named:/srv/data]
    healthcheck: {test: [CMD, test, -e, /dev/shm/ready], interval: 2s, start_period: 5m}
  migration:
    <<: *without-policy
    command: migration once
    depends_on: {named: {condition: service_healthy}}
  web:
    <<: *service
    command: web read=/app/node_modules port=8000
    ports: ["8000:8000"]
    volumes: [/app/node_modules]
    depends_on:
      migration: {condition: service_completed_successfully}
      store: {condition: service_started}

  store: # also the "other service" of that event
    <<: *service
    command: store write=/memory port=6379
    environment: {<<: *variables, OTHER_SETTING: "${OTHER_SETTING}"}
    expose: [6379]
    tmpfs: [/memory]
  layer:
    <<: *service
    command: layer write=/srv/data
    restart: always
    stop_signal: SIGINT
  unnamed:
    <<: *service
    command: unnamed write=/uploads port=8000
    ports: ["8001:8000"]
    volumes: [/uploads]
  image-volume:
    <<: *service
    image: probe-with-volume:${VERSION}
    command: image-volume write=/srv/data
  below-named:
    <<: *service
    image: probe-with-volume:${VERSION}
    command: below-named write=/srv/data port=8000
    volumes: [parent:/srv]
  written-modules:
    <<: *service
    command: written-modules read=/app/node_modules write=/app/node_modules
    volumes: [/app/node_modules]
  cache:
    <<: *service
    command: cache write=/var/cache
    volumes: [/var/cache]
  folder:
    <<: *service
    command: folder write=/srv/data port=8000
    expose: [8000]
    volumes: [./data:/srv/data]
  folder-of-user:
    <<: *service
    image: probe-with-user:${VERSION}
    command: folder-of-user write=/srv/data
    volumes: [./state:/srv/data]
  socket:
    <<: *service
    command: socket write=/srv/data
    volumes: [socket:/srv/data, /var/run/docker.sock:/var/run/docker.sock]

  on-failure:
    <<: *service
    command: on-failure port=8000
    expose: [8000]
    restart: on-failure
  no-policy:
    <<: *without-policy
    command: no-policy
  no-restart:
    <<: *service
    command: no-restart
    restart: "no"

volumes:
  named:
  parent:
  socket:
