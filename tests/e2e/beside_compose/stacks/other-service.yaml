# Is merged into each program's file, for the event "other service".
services:
  other:
    image: busybox
    pull_policy: never
    init: true
    restart: always
    command: sleep 1d
    environment: {OTHER_SETTING: "${OTHER_SETTING}"}
    deploy: {update_config: {monitor: 1s}}
