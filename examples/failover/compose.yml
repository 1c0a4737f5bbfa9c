# PostgreSQL on three nodes, at db:5432. Run create-secrets, and include this file in place of your service `db`.
x-common: &common
  build:
    context: .
    args: {BASE: "${DB_BASE_IMAGE:-debian:13-slim}"}
  init: true

x-certificate: &certificate {source: db-certificate, uid: "5432", mode: 0400}

x-client: &client # psql, pg_dump and pg_restore reach the primary without flags
  <<: *common
  entrypoint: [db-client]
  environment: {PGHOST: db, PGPASSFILE: /dev/shm/pgpass}

x-dump: &dump
  <<: *client
  command: [db-dump]
  secrets: [db-password]
  depends_on: [db-postgres] # the members choose the nodes of the volumes

x-members: &members
  replicas: 3
  labels: {pyswarm.quorum: "2"}
  # Before the next member stops, Patroni chooses a new synchronous replica, and two health checks of the others end.
  update_config: &pace {delay: 20s}
  rollback_config: *pace

services:
  db: # forwards each connection to the primary
    <<: *client
    command: [haproxy, -f, /etc/haproxy.cfg]
    configs: [{source: db-haproxy, target: /etc/haproxy.cfg}]
    secrets: [db-password, *certificate]
    networks: [default, db-members]
    expose: [5432]
    depends_on:
      db-postgres: {condition: service_healthy}
    healthcheck: # the retries outlast a failover
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 10s
      retries: 12
    deploy:
      replicas: 2
      placement: {max_replicas_per_node: 1}

  db-postgres:
    <<: *common
    hostname: "db-postgres-{{.Task.Slot}}"
    command: [db-patroni]
    environment:
      PATRONI_NAME: "db-postgres-{{.Task.Slot}}"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db-postgres-{{.Task.Slot}}:8008"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db-postgres-{{.Task.Slot}}:5432"
    configs: [{source: db-patroni, target: /etc/patroni.yml}]
    secrets: [db-password, *certificate]
    networks: [db-members]
    volumes: [db-postgres:/data, db-dumps:/dumps]
    shm_size: 256m
    depends_on:
      db-etcd: {condition: service_healthy}
    healthcheck: {test: [CMD, db-health], interval: 10s, timeout: 5s, retries: 2}
    stop_grace_period: 2m
    deploy: *members

  db-etcd: # stores which member is the primary, and which one may succeed it
    <<: *common
    hostname: "db-etcd-{{.Task.Slot}}"
    command: [db-etcd]
    environment:
      ETCD_NAME: "db-etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_INITIAL_CLUSTER: db-etcd-1=https://db-etcd-1:2380,db-etcd-2=https://db-etcd-2:2380,db-etcd-3=https://db-etcd-3:2380
      ETCD_HEARTBEAT_INTERVAL: "200"
      ETCD_ELECTION_TIMEOUT: "2000"
      ETCD_AUTO_COMPACTION_RETENTION: 1h

      ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: "https://db-etcd-{{.Task.Slot}}:2379"
      ETCD_CLIENT_CERT_AUTH: "true"
      ETCD_TRUSTED_CA_FILE: &ca /tmp/ca.pem
      ETCD_CERT_FILE: &pem /run/secrets/db-certificate
      ETCD_KEY_FILE: *pem

      ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://db-etcd-{{.Task.Slot}}:2380"
      ETCD_PEER_CLIENT_CERT_AUTH: "true"
      ETCD_PEER_TRUSTED_CA_FILE: *ca
      ETCD_PEER_CERT_FILE: *pem
      ETCD_PEER_KEY_FILE: *pem
      # Only members have the key, so etcd need not also look up each peer's address in DNS.
      ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"

      ETCDCTL_ENDPOINTS: https://localhost:2379
      ETCDCTL_CACERT: *ca
      ETCDCTL_CERT: *pem
      ETCDCTL_KEY: *pem
    secrets: [*certificate]
    networks: [db-members]
    volumes: [db-etcd:/data]
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 10s, timeout: 5s, retries: 2}
    # A drain also stops the node's Patroni, which tries only one etcd member to give up its lease.
    pre_stop: [{command: [sleep, "15"]}]
    stop_grace_period: 30s # etcd waits for Patroni's open requests
    deploy: *members

  # Each job writes to a volume of another member, so they run on different nodes.
  db-dump-1:
    <<: *dump
    x-cron: {schedule: "30 2,14 * * *", timeout: 2h}
    volumes: [db-dumps-1:/dumps]
  db-dump-2:
    <<: *dump
    x-cron: {schedule: "30 8,20 * * *", timeout: 2h}
    volumes: [db-dumps-2:/dumps]

networks:
  db-members: {internal: true}

volumes:
  db-postgres:
    name: "${COMPOSE_PROJECT_NAME:?}_db-postgres-{{.Task.Slot}}"
    labels: &no-backup {pyswarm.volume.backup: "off"} # the dumps are backed up instead
  db-etcd:
    name: "${COMPOSE_PROJECT_NAME:?}_db-etcd-{{.Task.Slot}}"
    labels: *no-backup
  db-dumps: {name: "${COMPOSE_PROJECT_NAME:?}_db-dumps-{{.Task.Slot}}"}
  db-dumps-1:
  db-dumps-2:

configs:
  db-haproxy: {file: haproxy.cfg}
  db-patroni: {file: patroni.yml}

secrets: # not STACK_db-password, which may exist already, with the password of an ordinary user
  db-password: {external: true, name: "${COMPOSE_PROJECT_NAME:?}_db-superuser"}
  db-certificate: {external: true, name: "${COMPOSE_PROJECT_NAME:?}_db-certificate"}
