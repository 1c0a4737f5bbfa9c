x-postgres: &postgres
  image: postgres:${VERSION}
  pull_policy: never
  environment: {POSTGRES_PASSWORD: secret, SETTING: "${SETTING}"}
  deploy: {update_config: {monitor: 1s}}
  restart: always

services:
  db:
    <<: *postgres
    volumes: [data:/var/lib/postgresql/data]
  db-below-mount: # the mount is the one for PostgreSQL 18, so the rows are in the image's volume below it
    <<: *postgres
    volumes: [parent:/var/lib/postgresql]

volumes:
  data:
  parent:
