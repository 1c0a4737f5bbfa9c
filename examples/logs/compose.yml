# Keeps the tasks' logs on one volume, with rsyslog. See docs/guides/logs.md.
x-rsyslog: &rsyslog
  build:
    context: .
    args: {BASE: "${BASE_IMAGE:-debian:13-slim}"}

services:
  agent:
    <<: *rsyslog
    command: rsyslogd -n -iNONE -f /etc/logs/agent.conf
    network_mode: host
    cap_add: [NET_ADMIN] # for a receive buffer above the kernel's limit, so that bursts fit
    deploy:
      mode: global
      update_config: {order: stop-first} # two on one node cannot share the port

  store:
    <<: *rsyslog
    command: rsyslogd -n -iNONE -f /etc/logs/store.conf
    ports: ["127.0.0.1:5141:5141"] # on every node, but only for programs of the node itself
    volumes: [data:/logs]
    deploy:
      placement:
        constraints: [node.role == manager]

  expire:
    <<: *rsyslog
    command: expire ${KEEP_DAYS:-14}
    volumes: [data:/logs]
    x-cron: {schedule: "10 0 * * *"}
    deploy:
      placement:
        constraints: [node.role == manager]

volumes:
  data:
