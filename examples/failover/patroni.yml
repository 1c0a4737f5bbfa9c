scope: db
watchdog: {mode: "off"}

restapi:
  listen: 0.0.0.0:8008
  verify_client: required
  cafile: &pem /run/secrets/db-certificate
  certfile: *pem
  keyfile: *pem
ctl: {cacert: *pem, certfile: *pem, keyfile: *pem}
etcd3:
  hosts: ["db-etcd-1:2379", "db-etcd-2:2379", "db-etcd-3:2379"]
  protocol: https
  cacert: *pem
  cert: *pem
  key: *pem

bootstrap: # read only at the first start; later, change the part `dcs` with `patronictl edit-config`
  initdb: [data-checksums, {locale: en_US.UTF-8}] # sorts text like the image `postgres`
  post_bootstrap: db-set-password
  dcs:
    ttl: 20 # seconds until a silent primary is replaced; at least loop_wait + 2 * retry_timeout
    loop_wait: 2
    retry_timeout: 9
    synchronous_mode: true
    synchronous_mode_strict: true # without a replica, commits wait
    failsafe_mode: true # without etcd, the primary continues while it reaches all members
    member_slots_ttl: 365d # by default, the WAL for a missing member is kept for only 30 minutes
    postgresql:
      use_pg_rewind: true
      # Patroni never repeats a failed rewind. So copy the primary, which has all acknowledged commits.
      remove_data_directory_on_rewind_failure: true
      parameters:
        max_connections: 100
        # A rewound primary needs its successor's WAL from their last common checkpoint, which no slot keeps.
        max_wal_size: 512MB
        wal_keep_size: 1GB # at least twice max_wal_size

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  use_unix_socket: true
  use_unix_socket_repl: true
  basebackup: {checkpoint: fast}
  parameters:
    unix_socket_directories: /run/postgresql
    max_slot_wal_keep_size: 4GB # so that a missing member cannot fill the primary's disk
    wal_sender_timeout: 5s # commits wait this long for a lost replica, before the other one takes its place
    wal_receiver_timeout: 10s
    wal_retrieve_retry_interval: 1s # a new primary commits only once a replica has connected
    tcp_keepalives_idle: 10 # frees the connections and locks of a lost proxy
    tcp_keepalives_interval: 5
    tcp_keepalives_count: 4
    ssl: "on"
    ssl_ca_file: *pem
    ssl_cert_file: *pem
    ssl_key_file: *pem
  authentication:
    superuser: {username: postgres}
    replication: &member {username: replicator, sslmode: verify-full, sslrootcert: *pem, sslcert: *pem, sslkey: *pem}
    rewind: {<<: *member, username: rewinder}
  pg_hba:
    - local all,replication all trust
    - hostssl replication replicator all cert map=members
    - hostssl all replicator,rewinder all cert map=members
    - host all all all scram-sha-256
  pg_ident:
    - members db-member replicator
    - members db-member rewinder
