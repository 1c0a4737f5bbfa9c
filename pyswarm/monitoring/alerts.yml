# Alert rules for the metrics of pyswarm's daemons. Change the limits to suit your cluster.
# Prometheus loads this file if its path is listed under `rule_files`.
groups:
  - name: pyswarm
    rules:
      - alert: SwarmNodeDown
        expr: max(swarm_manager_nodes{state="down"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "nodes that are down: {{ $value }}; `pyswarm node ls` names them"

      - alert: SwarmWithoutLeader
        expr: max(swarm_manager_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the cluster has no leader: tasks run, but nothing can be changed; see `pyswarm info` on a manager"

      - alert: SwarmNodeDisconnected
        expr: swarm_agent_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} has no connection to a manager; see `pyswarm info` there"

      - alert: SwarmTasksWait
        expr: max(swarm_manager_tasks_total{state="pending"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "tasks that wait for a node: {{ $value }}; `pyswarm service explain SERVICE` shows why"

      - alert: SwarmServiceRestarts
        # `for` leaves out services whose tasks have all failed once.
        expr: sum by (service_name) (increase(swarm_agent_early_task_ends_total[15m])) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "tasks of {{ $labels.service_name }} end again and again; see `pyswarm service ps`"

      - alert: SwarmTaskNearMemoryLimit
        expr: container_memory_working_set_bytes / (container_spec_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} uses {{ $value | humanizePercentage }} of its memory limit"

      - alert: SwarmTaskThrottled
        expr: rate(container_cpu_cfs_throttled_periods_total[5m]) / rate(container_cpu_cfs_periods_total[5m]) > 0.5
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.name }} often waits because of its CPU limit"

      - alert: SwarmNodeMemory
        expr: container_memory_working_set_bytes{id="/"} / on (instance) machine_memory_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"

      - alert: SwarmVolumeHomeUnavailable
        expr: min by (volume) (swarm_volume_home_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the node with the data of {{ $labels.volume }} is unavailable; see `pyswarm volume inspect {{ $labels.volume }}`"

      - alert: SwarmVolumeMissing
        expr: max by (volume, home) (swarm_volume_missing) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the volume {{ $labels.volume }} is missing on {{ $labels.home }}; see `pyswarm volume inspect {{ $labels.volume }}`"

      - alert: SwarmVolumeStartedWithoutData
        expr: max by (volume, home) (swarm_volume_started_without_data) == 1
        labels: {severity: critical}
        annotations:
          summary: "a task has started on {{ $labels.home }} without the data of {{ $labels.volume }}; `pyswarm volume inspect {{ $labels.volume }}` shows where it is"

      - alert: SwarmVolumeBackupFailed
        expr: max by (volume) (swarm_volume_backup_failures) > 0
        labels: {severity: warning}
        annotations:
          summary: "the last backup of {{ $labels.volume }} has failed; `pyswarm volume inspect {{ $labels.volume }}` shows why"

      - alert: SwarmVolumeBackupOverdue
        expr: max by (volume) (swarm_volume_backup_overdue) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the backup of {{ $labels.volume }} is overdue; see `pyswarm volume inspect {{ $labels.volume }}`"

      - alert: SwarmVolumeStandbyTooOld
        expr: max by (volume) (swarm_volume_standby_overdue) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the standby copy of {{ $labels.volume }} is too old; see `pyswarm volume inspect {{ $labels.volume }}`"
