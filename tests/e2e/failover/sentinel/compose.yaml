# Redis with a Sentinel in each member, a web server, and a service that stays with its volume.
services:
  redis:
    image: redis-sentinel
    hostname: "redis-{{.Task.Slot}}"
    command: [sh, /member.sh]
    configs: [{source: member, target: /member.sh}]
    environment: {VERSION: "${REDIS:-1}"}
    healthcheck:
      test: redis-cli info replication | grep -E 'role:master|master_link_status:up'
      interval: 1s
    volumes: [data:/data]
    deploy:
      replicas: 3
      labels: {pyswarm.quorum: "2"}
      update_config: {parallelism: 0, monitor: 2s}
  web: &server
    image: busybox
    command: [httpd, -f]
    init: true
    environment: {VERSION: "${WEB:-1}"}
    deploy: {update_config: {monitor: 2s}}
  archive:
    <<: *server
    environment: {}
    volumes: [files:/files]
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}

configs:
  member: {file: member.sh}

volumes:
  data: {name: "shop_data-{{.Task.Slot}}"}
  files: {name: "shop_files-{{.Task.Slot}}"}
