# A web page on port 8083. Beside each web server, a sidecar refreshes the page's data in a volume that only the two share.
services:
  web:
    image: busybox
    command: [httpd, -f, -p, "80", -h, /www]
    init: true # httpd ignores the signal to stop if it is a container's first process
    volumes: [/www] # without a name, so each task has its own
    ports: ["8083:80"]
    healthcheck: # a task gets requests only after its sidecar has written the page
      test: [CMD, test, -f, /www/index.html]
      interval: 1s
      start_period: 1m
    deploy:
      replicas: 2
      update_config: {order: start-first}

  refresh:
    image: busybox
    init: true
    volumes_from: [web]
    environment: {SLOT: "{{.Task.Slot}}"}
    command: # put `git pull` or `wget` in place of `echo`
      - sh
      - -c
      - while true; do echo "slot $$SLOT, refreshed at $$(date)" >/www/.new && mv /www/.new /www/index.html; sleep 5; done
