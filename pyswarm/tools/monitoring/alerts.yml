# Alert rules for the metrics of pyswarm's daemons. Change the limits to suit your cluster.
# Prometheus loads this file if its path is listed under `rule_files`.
groups:
  - name: pyswarm
    rules:
      # The name of the node behind each `instance`.
      - record: instance:swarm_node:info
        expr: max by (instance, node_name) (swarm_node_info)

      # Only the leader exports swarm_node_up and swarm_service_*. The ranges keep alerts firing while the leader changes.
      - alert: SwarmNodeDown
        expr: max by (node_id, node_name) (max_over_time(swarm_node_up[2m])) == 0
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node_name }} is down; see `pyswarm node inspect --pretty {{ $labels.node_id }}`"

      - alert: SwarmNodeCloned
        expr: max by (node_id, node_name) (max_over_time(swarm_node_clones[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "a clone of node {{ $labels.node_name }} tries to connect; `pyswarm status` shows its address"

      - alert: SwarmWithoutLeader
        expr: absent(swarm_manager_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no leader of the cluster answers: tasks run, but nothing can be changed; see `pyswarm info` on a manager"

      - alert: SwarmNodeDisconnected
        expr: (swarm_agent_connected == 0) * on (instance) group_left (node_name) instance:swarm_node:info
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node_name }} has no connection to a manager; see `pyswarm info` there"

      - alert: SwarmNodePacketsBlocked
        expr: (swarm_agent_blocked_peers > 0) * on (instance) group_left (node_name) instance:swarm_node:info
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "packets between node {{ $labels.node_name }} and other nodes are lost; see `pyswarm info` there"

      - alert: SwarmDiskFull
        expr: (swarm_agent_disk_used_ratio >= 0.85) * on (instance) group_left (node_name) instance:swarm_node:info
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.path }} on {{ $labels.node_name }} is {{ $value | humanizePercentage }} full; see `pyswarm status`"

      - alert: SwarmClusterBackupFailed
        expr: min by (target) (swarm_cluster_backup_failures) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the last backup of the cluster to {{ $labels.target }} has failed; see `pyswarm status`"

      - alert: SwarmBackupCheckFailed
        expr: min by (target) (swarm_backup_check_failures) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the check of the backups on {{ $labels.target }} has failed; see `pyswarm status`"

      - alert: SwarmNotifierFailing
        expr: min by (notifier) (swarm_notifier_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the receiver {{ $labels.notifier }} gets no messages; see `pyswarm notify ls`"

      - record: service:swarm_replicas:desired
        expr: min by (service_name, stack) (min_over_time(swarm_service_replicas_desired[2m]))

      - record: service:swarm_replicas:running
        expr: max by (service_name, stack) (max_over_time(swarm_service_replicas_running[2m]))

      - alert: SwarmServiceDown
        expr: (service:swarm_replicas:desired > 0) and (service:swarm_replicas:running == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service_name }} 0/{{ $value }}: no task runs; see `pyswarm service explain {{ $labels.service_name }}`"

      - alert: SwarmServiceDegraded
        expr: (service:swarm_replicas:running > 0) < service:swarm_replicas:desired
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.service_name }} {{ $value }}/
            {{- printf "service:swarm_replicas:desired{service_name=%q}" $labels.service_name | query | first | value }}:
            some tasks do not run; see `pyswarm service explain {{ $labels.service_name }}`

      - alert: SwarmTasksWait
        expr: min by (service_name, stack) (min_over_time(swarm_service_replicas_pending[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "tasks of {{ $labels.service_name }} that wait for a node: {{ $value }}; `pyswarm service explain {{ $labels.service_name }}` shows why"

      - alert: SwarmUpdatePaused
        expr: min by (service_name, stack) (min_over_time(swarm_service_update_paused[2m])) == 1
        labels: {severity: warning}
        annotations:
          summary: "the update of {{ $labels.service_name }} is paused; `pyswarm service explain {{ $labels.service_name }}` shows why"

      - alert: SwarmServiceRestarts
        # `for` leaves out services whose tasks have all failed once.
        expr: sum by (service_name) (increase(swarm_agent_early_task_ends_total[15m])) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "tasks of {{ $labels.service_name }} end again and again; see `pyswarm service explain {{ $labels.service_name }}`"

      - alert: SwarmTaskNearMemoryLimit
        expr: >-
          (container_memory_working_set_bytes / (container_spec_memory_limit_bytes > 0) > 0.9)
          * on (instance) group_left (node_name) instance:swarm_node:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.node_name }} uses {{ $value | humanizePercentage }} of its memory limit"

      - alert: SwarmTaskThrottled
        expr: >-
          (rate(container_cpu_cfs_throttled_periods_total[5m]) / rate(container_cpu_cfs_periods_total[5m]) > 0.5)
          * on (instance) group_left (node_name) instance:swarm_node:info
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.node_name }} often waits because of its CPU limit"

      - alert: SwarmNodeMemory
        expr: >-
          (container_memory_working_set_bytes{id="/"} / on (instance) machine_memory_bytes > 0.9)
          * on (instance) group_left (node_name) instance:swarm_node:info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node_name }} uses {{ $value | humanizePercentage }} of its memory"

      - alert: SwarmVolumeHomeUnavailable
        expr: min by (volume, home) (swarm_volume_home_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.home }} with the data of {{ $labels.volume }} is unavailable; see `pyswarm volume inspect {{ $labels.volume }}`"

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

      - alert: SwarmVolumeBackupUnreadable
        expr: max by (volume) (swarm_volume_backup_unreadable) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "no other node can read the backup of {{ $labels.volume }}; `pyswarm volume inspect {{ $labels.volume }}` shows where it lies"

      - alert: SwarmVolumeStandbyTooOld
        expr: max by (volume) (swarm_volume_standby_overdue) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the standby copy of {{ $labels.volume }} is too old; see `pyswarm volume inspect {{ $labels.volume }}`"

      - alert: SwarmPathHomeUnavailable
        expr: min by (path, home) (swarm_path_home_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.home }} with the data of {{ $labels.path }} is unavailable; see `pyswarm path ls`"

      - alert: SwarmImageCopiesMissing
        expr: min by (image) ((swarm_image_copies > 0) < swarm_image_copies_wanted)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a build of the image {{ $labels.image }} has too few copies: {{ $value }}; see `pyswarm image ls`"

      - alert: SwarmImageUnavailable
        expr: max by (image) (swarm_image_copies) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "a build of the image {{ $labels.image }} has no copy on a node that is up; see `pyswarm image ls`"

      - alert: SwarmRouteDown
        expr: >-
          max by (route, service_name, stack) (max_over_time(swarm_route_up[2m])) == 0
          unless on (service_name) (service:swarm_replicas:desired == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.route }} does not answer; `pyswarm service explain {{ $labels.service_name }}` shows why"

      - alert: SwarmRouteErrors
        # The second condition leaves out routes with fewer than about 30 requests in five minutes.
        expr: >-
          sum by (route, service_name, stack) (rate(swarm_route_server_errors_total[5m]))
          / (sum by (route, service_name, stack) (rate(swarm_route_requests_total[5m])) > 0.1) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.route }} are errors; see `pyswarm service logs {{ $labels.service_name }}`"

      - alert: SwarmCertificateExpiresSoon
        expr: max by (certificate) (swarm_route_certificate_expires_soon) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the certificate {{ $labels.certificate }} expires soon or has expired; see `pyswarm cert ls`"

      - alert: SwarmCertificateFailing
        expr: max by (certificate) (swarm_route_certificate_failing) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the certificate {{ $labels.certificate }} is not issued or renewed; `pyswarm cert ls` shows why"

      - alert: SwarmReleaseFailed
        # `min` ignores a manager that is cut off and has not seen the next release.
        expr: min by (stack, state) (swarm_stack_release_state{state=~"failed|reverted"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the last release of {{ $labels.stack }} has the state {{ $labels.state }}; `pyswarm stack releases {{ $labels.stack }}` shows why"

      - alert: SwarmCronJobFailed
        expr: min by (service_name, stack) (min_over_time(swarm_cron_last_run_failed[2m])) == 1
        labels: {severity: warning}
        annotations:
          summary: "the last run of {{ $labels.service_name }} has failed; `pyswarm service explain {{ $labels.service_name }}` shows why"

      - alert: SwarmCronJobOverdue
        expr: min by (service_name, stack) (min_over_time(swarm_cron_overdue[2m])) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service_name }} has not run at its scheduled time; `pyswarm service explain {{ $labels.service_name }}` shows why"

      - alert: SwarmCronJobNeverEnds
        # The count returns to 0 when a run ends, so one slow run raises no alert.
        expr: >-
          min by (service_name, stack) (min_over_time(swarm_cron_overlaps[2m])) >= 2
          unless on (service_name) (max_over_time(swarm_cron_paused[2m]) == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no run of {{ $labels.service_name }} has ended during {{ $value }} scheduled times; see `pyswarm service explain {{ $labels.service_name }}`"

      - alert: SwarmAutoscaleAtMaximum
        # The autoscaler ignores a load within 10 % of its target. A range such as 5-5 is a fixed number.
        expr: >-
          max by (service_name, stack) (
            max_over_time(swarm_autoscale_load[2m]) / max_over_time(swarm_autoscale_target[2m])
          ) > 1.1
          and on (service_name) (
            max_over_time(swarm_autoscale_replicas[2m]) >= max_over_time(swarm_autoscale_max_replicas[2m])
            > max_over_time(swarm_autoscale_min_replicas[2m])
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service_name }} has its maximum of replicas, and {{ $value | humanizePercentage }} of its target load; see `pyswarm service explain {{ $labels.service_name }}`"
