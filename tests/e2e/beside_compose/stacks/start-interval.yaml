# Without `start_interval`, the first check would come after an hour.
services:
  web:
    image: busybox
    pull_policy: never
    init: true
    command: httpd -f
    healthcheck: {test: "true", interval: 1h, start_period: 1h, start_interval: 2s}
