# All keys below `deploy`.
version: "3.8"
services:
  replicated:
    image: busybox:1.36
    deploy: &deploy
      replicas: 2
      endpoint_mode: dnsrr
      labels: {count: 3, flag: "true", empty: }
      placement:
        constraints: [node.role == manager, "node.labels.disk!=ssd"]
        preferences: [{spread: node.labels.zone}, {spread: node.labels.rack}]
        max_replicas_per_node: 2
      resources:
        limits: {cpus: "0.50", memory: 64M}
        reservations:
          cpus: "0.25"
          memory: 20m
          generic_resources: [{discrete_resource_spec: {kind: gpu, value: 2}}]
      restart_policy: {condition: on-failure, delay: 5s, max_attempts: 0, window: 2m}
      update_config: {parallelism: 0, delay: 10s, failure_action: rollback, monitor: 1m, max_failure_ratio: 0.1, order: start-first}
      rollback_config: {delay: 1s}
  merged:
    image: busybox:1.36
    deploy:
      <<: *deploy
      replicas: 0
      endpoint_mode: vip
  global: {image: busybox, deploy: {mode: global, resources: {limits: {}}, restart_policy: {}}}
  plain: {image: busybox, deploy: }
