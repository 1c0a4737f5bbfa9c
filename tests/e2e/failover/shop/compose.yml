include: [failover/compose.yml]
services:
  db:
    ports: ["8432:5432"] # for the test's writer
  migrate:
    image: patroni-base
    command:
      - sh
      - -c
      - PGPASSWORD=$$(cat /run/secrets/db-password) psql -h db -U postgres -c 'CREATE TABLE numbers (number bigint PRIMARY KEY)'
    restart: "no" # a second try would hide that `db` was healthy too early
    secrets: [db-password]
    depends_on:
      db: {condition: service_healthy}
  web:
    image: busybox
    command: [httpd, -f]
    init: true
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy: {replicas: 2}
