"""Each line is a key of a service in a compose file, with a value that Docker's command accepts."""

FORMS = """\
ports: ["80"]
ports: [80]
ports: ["80-82"]
ports: ["8000-8002:80"]
ports: ["8000-8002:80-82/udp"]
ports: ["127.0.0.1:80:80"]
ports: ["0.0.0.0::80"]
ports: ["[::1]:81:80"]
ports: ["82:80/TCP"]
ports: ["80:80/sctp"]
ports: ["0:80"]
ports: [{target: 80, published: 0, protocol: tcp, mode: ingress}]
ports: []
volumes: ["/a"]
volumes: ["/a:/b"]
volumes: ["/a:/b:ro"]
volumes: ["/a:/b:rw,z"]
volumes: ["/a:/b:rslave"]
volumes: ["/a:/b:ro,rshared"]
volumes: ["/a:/b:cached"]
volumes: ["/a:/b:delegated,ro"]
volumes: ["./a:/b"]
volumes: ["../a:/b"]
volumes: [".:/b"]
volumes: ["~:/b"]
volumes: ["vv:/b:nocopy"]
volumes: ["vv:/b:volume-nocopy"]
volumes: ["vv:b"]
volumes: ["${HOME}/x:/b"]
volumes: [{type: bind, source: /a, target: /b, consistency: cached}]
volumes: [{type: bind, source: ./a, target: /b, read_only: true, bind: {propagation: rprivate}}]
volumes: [{type: volume, target: /b}]
volumes: [{type: volume, target: /b, volume: {nocopy: true}}]
volumes: [{type: volume, source: vv, target: /b, volume: {subpath: x}}]
volumes: [{type: tmpfs, target: /b}]
volumes: [{type: tmpfs, target: /b, tmpfs: {size: 0}}]
environment: [A]
environment: ["A=", "B==", "C= x "]
environment: {A: , B: 1, C: 0.10, D: 1e10}
environment: {}
environment: []
extra_hosts: ["a:1.2.3.4"]
extra_hosts: ["a=1.2.3.4"]
extra_hosts: ["a:::1"]
extra_hosts: ["a:[::1]"]
extra_hosts: ["a:host-gateway"]
extra_hosts: {a: 1.2.3.4, b: "::1"}
extra_hosts: ["b:1.2.3.4", "a:1.2.3.4"]
healthcheck: {test: "a b"}
healthcheck: {test: [CMD-SHELL, a]}
healthcheck: {test: [a, b]}
healthcheck: {test: []}
healthcheck: {interval: 0s}
healthcheck: {interval: 1h5m, start_interval: 5s}
healthcheck: {disable: true}
healthcheck: {disable: false, test: a}
healthcheck: {retries: 0}
healthcheck: {}
stop_grace_period: 0s
stop_grace_period: 10ms
init: false
init: true
tty: false
cap_add: [CAP_X, x, ALL]
cap_add: [NET_ADMIN]
cap_drop: [all]
cap_add: []
dns: 1.1.1.1
dns: []
dns_search: a
sysctls: [a=1, b]
sysctls: {a: 1, b: x}
ulimits: {nofile: 10}
ulimits: {nofile: {soft: 1, hard: 2}}
labels: [a, b=, c=1=2]
labels: {a: , b: 1, c: 1.10}
logging: {driver: syslog}
logging: {driver: syslog, options: {a: 1, b: }}
logging: {}
logging: {options: {a: b}}
user: "1"
user: ""
command: ""
command: []
command: ["a", "b c"]
entrypoint: ""
entrypoint: a b
hostname: "{{.Node.Hostname}}"
domainname: x
isolation: default
stop_signal: "9"
deploy: {}
deploy: {mode: replicated}
deploy: {mode: global}
deploy: {replicas: 0}
deploy: {endpoint_mode: vip}
deploy: {endpoint_mode: VIP}
deploy: {endpoint_mode: dnsrr}
deploy: {labels: [a=b]}
deploy: {update_config: {}}
deploy: {update_config: {parallelism: 0, delay: 0s, max_failure_ratio: 0}}
deploy: {update_config: {max_failure_ratio: 0.25, monitor: 0s}}
deploy: {rollback_config: {order: start-first}}
deploy: {restart_policy: {}}
deploy: {restart_policy: {condition: any}}
deploy: {restart_policy: {condition: always}}
deploy: {restart_policy: {delay: 0s, max_attempts: 0, window: 0s}}
deploy: {resources: {}}
deploy: {resources: {limits: {}}}
deploy: {resources: {limits: {cpus: '0'}}}
deploy: {resources: {limits: {cpus: '0.001', memory: 100m, pids: 5}}}
deploy: {resources: {limits: {memory: 1gb}}}
deploy: {resources: {limits: {memory: "104857600"}}}
deploy: {resources: {limits: {memory: 1.5G}}}
deploy: {resources: {reservations: {memory: 10MiB}}}
deploy: {resources: {reservations: {generic_resources: []}}}
deploy: {placement: {}}
deploy: {placement: {constraints: []}}
deploy: {placement: {constraints: [node.role == manager]}}
deploy: {placement: {preferences: [{spread: node.id}]}}
deploy: {placement: {max_replicas_per_node: 0}}
restart: always
restart: unless-stopped
restart: on-failure
restart: "on-failure:5"
restart: ""
networks: []
networks: {}
networks: [default]
networks: {default: {aliases: []}}
networks: {nn: {aliases: [x, x2], ipv4_address: 10.0.0.2}}
secrets: [ss]
secrets: [{source: ss, target: /a/b, mode: 256}]
secrets: []
configs: [{source: ss, uid: '5'}]
privileged: true
depends_on: []
expose: [80]
env_file: []
read_only: true
working_dir: ""
x-any: {a: b}
image: busybox
image: docker.io/library/busybox:1
image: localhost:5000/a/b
image: busybox@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
image: busybox:1@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
image: docker.io/busybox
userns_mode: host
pid: host
ipc: host
links: [s1]
mac_address: x
devices: ["/a:/b"]
shm_size: 64m
cgroupns_mode: host
""".splitlines()
