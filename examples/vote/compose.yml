# A vote between cats and dogs: a page to vote on port 8081, and a page with the result on port 8082.
# vote -> queue -> worker -> db -> result
x-python: &python
  image: voting
  init: true # Python ignores the signal to stop if it is a container's first process

services:
  vote:
    <<: *python
    command: [python3, /vote.py]
    configs: [vote.py]
    ports: ["8081:80"]
    networks: [front]
    depends_on: [queue]
    deploy:
      replicas: 2
      update_config: {order: start-first}

  queue:
    image: redis
    command: [redis-server, --dir, /data, --appendonly, "yes", --protected-mode, "no"]
    volumes: [queue:/data]
    networks: [front]
    deploy: &on-the-node-with-the-data
      placement:
        constraints: [node.labels.data == votes]

  worker:
    <<: *python
    command: [python3, /worker.py]
    configs: [worker.py]
    secrets: [password]
    networks: [front, back]
    depends_on:
      queue: {condition: service_started}
      db: {condition: service_healthy}

  db:
    image: mariadb
    environment:
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/password
      MARIADB_DATABASE: votes
      MARIADB_USER: votes
      MARIADB_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    volumes: [db:/var/lib/mysql]
    networks: [back]
    healthcheck:
      test: MYSQL_PWD="$$(cat /run/secrets/password)" mariadb --host=127.0.0.1 --user=votes --execute="SELECT 1" votes
      interval: 5s
      start_period: 2m
    deploy: *on-the-node-with-the-data

  result:
    <<: *python
    command: [python3, /result.py]
    configs: [result.py]
    secrets: [password]
    ports: ["8082:80"]
    networks: [back]
    depends_on:
      worker: {condition: service_started}

networks:
  front:
  back:

volumes:
  queue:
  db:

configs:
  vote.py: {file: vote.py}
  worker.py: {file: worker.py}
  result.py: {file: result.py}

secrets:
  password: {environment: VOTE_PASSWORD}
