# The check also passes on the temporary server, which has ended long before the first interval.
services:
  db:
    image: postgres:1
    pull_policy: never
    environment: {POSTGRES_PASSWORD: secret}
    volumes:
      - data:/var/lib/postgresql/data
      - ./seed.sql:/docker-entrypoint-initdb.d/seed.sql:ro
    healthcheck: {test: pg_isready -U postgres, interval: 90s}
  migration:
    image: postgres:1
    pull_policy: never
    restart: "no"
    environment: {PGPASSWORD: secret}
    entrypoint: [psql, --host=db, --username=postgres, "--command=INSERT INTO records VALUES ('migrated')"]
    depends_on: {db: {condition: service_healthy}}
  web:
    image: busybox
    pull_policy: never
    init: true
    command: sleep 1d
    depends_on: {migration: {condition: service_completed_successfully}}

volumes:
  data:
