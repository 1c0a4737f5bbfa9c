# The outcomes of Docker Swarm 20.10. tests/README.md says how to record them again.
service Name: {unchanged: runs, empty: runs, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, a.b: refused, a_b: runs, '1': runs, -a: refused}
service Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
service Mode.Replicated.Replicas: {unchanged: runs, '0': waits, negative: refused}
service Mode: {no fields: runs}
service Mode.Replicated: {no fields: runs}
service Mode.ReplicatedJob.MaxConcurrent: {unchanged: runs, '0': waits, negative: refused, huge: runs}
service Mode.ReplicatedJob: {no fields: runs}
service Mode.ReplicatedJob.TotalCompletions: {'0': waits, negative: refused, huge: runs}
service UpdateConfig.Parallelism: {unchanged: runs, '0': runs, '1': runs, negative: refused, huge: runs}
service UpdateConfig: {no fields: runs}
service UpdateConfig.Delay: {'0': runs, '1': runs, negative: refused, huge: runs}
service UpdateConfig.FailureAction: {empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, rollback: runs}
service UpdateConfig.Monitor: {'0': runs, '1': runs, negative: refused, huge: runs}
service UpdateConfig.MaxFailureRatio: {'0': runs, '1': runs, negative: refused, huge: refused}
service UpdateConfig.Order: {empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
service RollbackConfig.Parallelism: {unchanged: runs, '0': runs, '1': runs, negative: refused, huge: runs}
service RollbackConfig: {no fields: runs}
service RollbackConfig.Delay: {'0': runs, '1': runs, negative: runs, huge: runs}
service RollbackConfig.FailureAction: {empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, rollback: runs}
service RollbackConfig.Monitor: {'0': runs, '1': runs, negative: runs, huge: runs}
service RollbackConfig.MaxFailureRatio: {'0': runs, '1': runs, negative: runs, huge: runs}
service RollbackConfig.Order: {empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
service EndpointSpec.Mode: {unchanged: runs, empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
service EndpointSpec: {no fields: runs}
service EndpointSpec.Ports: {no items: runs, twice: refused, no fields: refused}
service EndpointSpec.Ports.Name: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
service EndpointSpec.Ports.Protocol: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs, udp: runs}
service EndpointSpec.Ports.TargetPort: {'0': runs, '1': runs, negative: refused, huge: refused, '65535': runs, '65536': fails}
service EndpointSpec.Ports.PublishedPort: {'0': runs, '1': runs, negative: refused, huge: refused, '65535': runs, '65536': fails}
service EndpointSpec.Ports.PublishMode: {empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
job UpdateConfig.Parallelism: {unchanged: refused, '0': refused, negative: refused, huge: refused}
job UpdateConfig: {no fields: refused}
global service Placement.MaxReplicas: {unchanged: runs, '1': runs, negative: refused, huge: runs}
global service Placement: {no fields: runs}
task Resources.Limits.NanoCPUs: {unchanged: runs, '0': runs, '1': refused, negative: refused, huge: fails}
task Resources: {no fields: runs}
task Resources.Limits: {no fields: runs}
task Resources.Limits.MemoryBytes: {'0': runs, '1': refused, negative: refused, huge: runs, '4194304': fails}
task Resources.Limits.Pids: {'0': runs, '1': runs, negative: runs, huge: fails}
task Resources.Reservations.NanoCPUs: {unchanged: runs, '0': runs, '1': refused, negative: refused, huge: waits}
task Resources.Reservations: {no fields: runs}
task Resources.Reservations.MemoryBytes: {'0': runs, '1': refused, negative: refused, huge: waits, '4194304': runs}
task Resources.Reservations.GenericResources: {unchanged: runs, no items: runs, twice: runs, no fields: refused}
task Resources.Reservations.GenericResources.DiscreteResourceSpec: {no fields: waits}
task Resources.Reservations.GenericResources.DiscreteResourceSpec.Kind: {empty: waits, upper case: waits, with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
task Resources.Reservations.GenericResources.DiscreteResourceSpec.Value: {'0': runs, negative: runs, huge: waits}
task RestartPolicy.Condition: {unchanged: runs, empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
task RestartPolicy: {no fields: runs}
task RestartPolicy.Delay: {'0': runs, '1': runs, negative: refused, huge: runs}
task RestartPolicy.MaxAttempts: {'0': runs, '1': runs, negative: refused, huge: runs}
task RestartPolicy.Window: {'0': runs, '1': runs, negative: refused, huge: runs}
task Placement.Constraints: {unchanged: runs, no items: runs, twice: runs, empty: refused, upper case: runs, with a space: waits, with a final dot: waits, not ASCII: refused, long: waits, node.role != worker: runs, node.labels.a!=: refused, 'node.labels.a!=b/c:d@e': refused, node.ip!=x: waits, unknown!=x: waits}
task Placement: {no fields: runs}
task Placement.Preferences: {no items: runs, twice: runs, no fields: runs}
task Placement.Preferences.Spread: {no fields: runs}
task Placement.Preferences.Spread.SpreadDescriptor: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
task Placement.MaxReplicas: {'0': runs, '1': runs, negative: refused, huge: runs}
task Placement.Platforms: {no items: runs, twice: runs, no fields: runs}
task Placement.Platforms.Architecture: {with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
task Placement.Platforms.OS: {empty: runs, upper case: waits, with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
task Networks: {unchanged: runs, no items: runs, twice: runs, no fields: refused}
task Networks.Target: {empty: refused, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
task Networks.Aliases: {no items: runs, twice: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs, '*.a': runs}
task Networks.DriverOpts: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
task LogDriver.Name: {unchanged: runs, empty: runs, upper case: waits, with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
task LogDriver: {no fields: runs}
task LogDriver.Options: {empty key: fails, odd key: fails, empty value: fails, huge value: fails}
task ForceUpdate: {unchanged: runs, '0': runs, '1': runs, negative: refused, huge: runs}
task Runtime: {empty: runs, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Image: {unchanged: runs, empty: refused, upper case: refused, with a space: refused, with a final dot: fails, not ASCII: refused, long: refused}
container Command: {no items: fails, twice: runs, empty: fails, upper case: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Args: {no items: runs, twice: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container Dir: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails, tmp: fails}
container Labels: {unchanged: runs, empty key: runs, odd key: runs, empty value: runs, huge value: runs}
container Env: {no items: runs, twice: runs, empty: fails, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs, KEY: runs, =value: fails, 'KEY={{': refused, 'KEY={{.None}}': refused}
container Hostname: {unchanged: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails}
container User: {empty: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Groups: {no items: runs, twice: runs, empty: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Isolation: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs, process: fails}
container Init: {unchanged: runs, 'true': runs}
container TTY: {'true': runs}
container OpenStdin: {'true': runs}
container ReadOnly: {'true': runs}
container StopSignal: {unchanged: runs, empty: runs, upper case: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, '0': fails, '15': runs, RTMIN+3: runs, NONE: fails}
container StopGracePeriod: {'0': runs, '1': runs, negative: runs, huge: runs}
container Hosts: {unchanged: runs, no items: runs, twice: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs, 'name:127.0.0.2': runs, name 127.0.0.2: fails, '::1 a': runs}
container DNSConfig: {no fields: runs}
container DNSConfig.Nameservers: {no items: runs, twice: runs, empty: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container DNSConfig.Search: {no items: runs, twice: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container DNSConfig.Options: {no items: runs, twice: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container Sysctls: {unchanged: runs, empty key: fails, odd key: fails, empty value: runs, huge value: fails}
container CapabilityAdd: {unchanged: runs, no items: runs, twice: runs, empty: fails, upper case: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, ALL: fails, CHOWN: runs}
container CapabilityDrop: {no items: runs, twice: runs, empty: fails, upper case: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Ulimits: {unchanged: runs, no items: runs, twice: runs, no fields: fails}
container Ulimits.Name: {empty: fails, upper case: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, as: fails}
container Ulimits.Soft: {'0': runs, '1': runs, negative: fails, huge: fails, '-2': fails}
container Ulimits.Hard: {'0': fails, '1': fails, negative: runs, huge: runs, '-2': runs}
container Privileges.SELinuxContext.Disable: {unchanged: runs, 'true': runs}
container Privileges: {no fields: runs}
container Privileges.SELinuxContext: {no fields: runs}
container Privileges.SELinuxContext.User: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container Privileges.SELinuxContext.Level: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
container Secrets: {unchanged: runs, no items: runs, twice: refused, no fields: refused}
container Secrets.SecretID: {empty: refused, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Secrets.SecretName: {empty: refused, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Secrets.File: {no fields: refused}
container Secrets.File.Name: {empty: refused, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails, ../file: runs, ./file: runs, /etc/a/: runs, /etc/../file: runs}
container Secrets.File.UID: {empty: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, root: fails}
container Secrets.File.GID: {empty: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Secrets.File.Mode: {'0': runs, '1': runs, negative: refused, huge: refused, '1023': runs}
container Configs: {unchanged: runs, no items: runs, twice: refused, no fields: refused}
container Configs.ConfigID: {empty: refused, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Configs.ConfigName: {empty: refused, upper case: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Configs.File: {no fields: refused}
container Configs.File.Name: {empty: refused, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails, ../file: runs, ./file: runs, /etc/a/: runs, /etc/../file: runs}
container Configs.File.UID: {empty: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, root: fails}
container Configs.File.GID: {empty: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
container Configs.File.Mode: {'0': runs, '1': runs, negative: refused, huge: refused, '1023': runs}
container Healthcheck.Test: {unchanged: runs, no items: runs, twice: runs, empty: waits, with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
container Healthcheck: {no fields: runs}
container Healthcheck.Interval: {'0': runs, '1': refused, negative: refused, huge: waits}
container Healthcheck.Timeout: {'0': runs, '1': refused, negative: refused, huge: runs}
container Healthcheck.Retries: {'0': runs, '1': runs, negative: refused, huge: refused}
container Healthcheck.StartPeriod: {'0': runs, '1': refused, negative: refused, huge: runs}
container Mounts: {unchanged: runs, no items: runs, twice: refused, no fields: fails}
container Mounts.Type: {empty: fails, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
container Mounts.Target: {empty: fails, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails}
bind mount Source: {unchanged: runs, empty: fails, upper case: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
bind mount Target: {empty: fails, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails, /: fails, data: fails, /data/: runs, /a/../data: runs}
bind mount ReadOnly: {'false': runs}
bind mount Consistency: {empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
bind mount BindOptions: {no fields: runs}
bind mount BindOptions.Propagation: {empty: runs, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
bind mount BindOptions.NonRecursive: {'true': runs}
volume mount Source: {unchanged: runs, empty: runs, upper case: runs, with a space: fails, with a final dot: runs, not ASCII: fails, long: fails, a: fails, /data: fails, _a: fails}
volume mount Target: {empty: fails, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails}
volume mount VolumeOptions: {no fields: runs}
volume mount VolumeOptions.NoCopy: {'true': runs}
volume mount VolumeOptions.Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
volume mount VolumeOptions.DriverConfig: {no fields: runs}
volume mount VolumeOptions.DriverConfig.Name: {empty: runs, upper case: waits, with a space: waits, with a final dot: waits, not ASCII: waits, long: waits}
volume mount VolumeOptions.DriverConfig.Options: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
tmpfs mount Source: {unchanged: runs, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails}
tmpfs mount Target: {empty: fails, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: fails}
tmpfs mount TmpfsOptions: {no fields: runs}
tmpfs mount TmpfsOptions.SizeBytes: {'0': runs, '1': runs, negative: fails, huge: runs}
tmpfs mount TmpfsOptions.Mode: {'0': runs, '1': runs, negative: refused, huge: refused}
network Name: {unchanged: runs, empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, a: runs, _a: refused, a/b: refused, 'a:b': refused, host: refused, USED: refused}
network Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
network Scope: {unchanged: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
network Options: {empty key: runs, odd key: runs, empty value: fails, huge value: fails}
network Internal: {'true': runs}
network Attachable: {'true': runs}
network Ingress: {'true': refused}
network EnableIPv6: {'true': fails}
network IPAM.Driver: {unchanged: runs, empty: runs, upper case: waits, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
network IPAM: {no fields: runs}
network IPAM.Options: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
network IPAM.Config: {no items: runs, twice: waits, no fields: refused}
network IPAM.Config.Subnet: {empty: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
subnet Subnet: {unchanged: runs, empty: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, 10.72.0.0/29: runs, 10.72.0.0/30: fails, 10.72.0.0/32: waits, 10.72.0.9/24: runs, 169.254.7.0/24: runs, 'fd00:72::/64': fails}
addresses Subnet: {unchanged: runs, empty: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
addresses IPRange: {empty: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, 10.73.0.9/25: runs, 10.73.0.0/23: runs, 10.74.0.0/25: refused}
addresses Gateway: {empty: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, 10.73.0.0: waits, 10.73.0.255: waits, 10.74.0.1: refused}
addresses AuxiliaryAddresses: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
secret Name: {unchanged: runs, empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, a: runs, a.b: runs, _a: refused, a/b: refused, USED: refused}
secret Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
secret Data: {empty: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
secret Templating: {no fields: fails}
secret Templating.Name: {empty: fails, upper case: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, a: fails, a.b: fails, _a: fails, a/b: fails, USED: fails}
config Name: {unchanged: runs, empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused, a: runs, a.b: runs, _a: refused, a/b: refused, USED: refused}
config Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
config Data: {empty: refused, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
config Templating: {no fields: fails}
config Templating.Name: {empty: fails, upper case: fails, with a space: fails, with a final dot: fails, not ASCII: fails, long: fails, a: fails, a.b: fails, _a: fails, a/b: fails, USED: fails}
node Name: {unchanged: runs, empty: runs, upper case: runs, with a space: runs, with a final dot: runs, not ASCII: runs, long: runs}
node Labels: {empty key: runs, odd key: runs, empty value: runs, huge value: runs}
node Role: {empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
node Availability: {empty: refused, upper case: runs, with a space: refused, with a final dot: refused, not ASCII: refused, long: refused}
