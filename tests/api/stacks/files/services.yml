# Most keys of a service, in their long and short forms.
version: "3.8"
x-logging: &logging
  driver: json-file
  options: {max-size: "10m", max-file: "3"}
services:
  web:
    image: registry.example.com:5000/web
    command: sh -c "echo 'two words' && exec top"
    entrypoint: ["/init", "--", "$$HOME"]
    hostname: "{{.Node.Hostname}}"
    user: "1000:1000"
    working_dir: /srv
    init: true
    read_only: true
    tty: true
    stdin_open: true
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    cap_add: [NET_ADMIN, sys_time]
    cap_drop: [ALL]
    dns: 192.0.2.53
    dns_search: [a.example.com, b.example.com]
    extra_hosts: ["db:192.0.2.1", "six:2001:db8::1"]
    sysctls: {net.core.somaxconn: 1024}
    ulimits: {nproc: 100, nofile: {soft: 1000, hard: 2000}}
    labels: [one, two=2, "three=a=b"]
    logging: *logging
    healthcheck:
      test: curl -f http://localhost/ || exit 1
      interval: 10s
      timeout: 1500ms
      retries: 3
      start_period: 1m
    depends_on: [quiet]
    ports:
      - "8080:80"
      - 9000-9002:9000-9002/udp
      - "7000"
      - {target: 443, published: 8443, mode: host}
    expose: ["80"]
    container_name: web
  quiet:
    image: busybox:1.36
    healthcheck: {disable: true}
    restart: on-failure:3
  idle:
    image: busybox@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    restart: always
