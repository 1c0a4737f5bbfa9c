"""Commands that test_sent_alike runs with both `docker` and `pyswarm`, one per line."""

_CREATE = r"""
--name web --label a=1 --label b --label a=2
--container-label a=1 --container-label b= --container-label c=x=y
--env A=1 --env B= --env A=2 --env INHERITED --env ABSENT
--env-file env --env SHARED=flag --env C=3
--env-file windows
--env-file exported
--env-file spaced
--env-file nosuch
--cap-add net_admin --cap-add CAP_CHOWN --cap-drop ALL --cap-drop chown
--config site --config source=motd,target=/etc/motd,uid=1,gid=2,mode=0400
--secret db --secret source=key,target=tls.key,uid=1,gid=2,mode=0400
--constraint node.role==manager --constraint 'node.labels.a != b'
--detach --quiet --dns 1.1.1.1 --dns 9.9.9.9 --dns ::1 --dns-option ndots:2 --dns-search b.test --dns-search a.test
--endpoint-mode dnsrr
--endpoint-mode vip
--entrypoint '/bin/sh -c "a b"'
--entrypoint ''
--generic-resource gpu=2 --generic-resource ssd=1
--group b --group a --group 100
--health-cmd 'curl -f x' --health-interval 5s --health-retries 3
--health-start-interval 1s --health-start-period 1m --health-timeout 500ms
--health-retries 0
--no-healthcheck
--host db:10.0.0.9 --host six:::1 --host up:host-gateway
--hostname '{{.Node.Hostname}}'
--init
--init=false
--limit-cpu 0.5 --limit-memory 64m --limit-pids 20
--reserve-cpu 1.25 --reserve-memory 1g
--log-driver json-file --log-opt max-size=1m --log-opt tag
--mode replicated --replicas 0
--mode global
--mode replicated-job --replicas 5 --max-concurrent 2
--mode replicated-job --replicas 5
--mode replicated-job
--mode global-job
--mount type=bind,source=/a,target=/b,readonly,bind-propagation=rslave
--mount source=v,target=/v,volume-nocopy,volume-label=a=b,volume-driver=local,volume-opt=type=nfs
--mount type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=1777
--mount type=bind,src=.,dst=/b,bind-nonrecursive
--mount type=bind,source=/a,target=/b,ro=false,consistency=cached
--mount type=volume,target=/anonymous
--no-resolve-image
--oom-score-adj -500
--placement-pref spread=node.labels.zone --placement-pref spread=node.labels.rack
--publish 8080:80 --publish 53:53/udp --publish 81
--publish 8000-8002:80-82
--publish published=8080,target=80,mode=host --publish target=81,protocol=udp
--read-only --tty
--read-only=false --tty=false
--replicas 3 --replicas-max-per-node 2
--restart-condition none
--restart-delay 0s --restart-max-attempts 0 --restart-window 1m30s
--rollback-delay 1s
--rollback-failure-action continue --rollback-max-failure-ratio 0.3
--rollback-monitor 0s --rollback-order start-first --rollback-parallelism 0
--update-delay 1s
--update-failure-action rollback --update-max-failure-ratio 0.3
--update-monitor 0s --update-order start-first --update-parallelism 0
--stop-grace-period 0s --stop-signal SIGINT
--sysctl net.a=1 --sysctl net.b
--ulimit nofile=1024:2048 --ulimit nproc=5 --ulimit core=-1
--user 1000:100 --workdir /srv
--with-registry-auth
--network host
--network name=bridge --network host
--network nosuch
--network back --network front
--network name=back,alias=db,alias=Reader,driver-opt=com.example.mtu=1400
--network name=back,driver-opt=mtu --network front
--network name=back,colour=red
--network alias=db
--endpoint-mode dnsrr --network back --host db:10.0.0.9 --dns 10.0.0.53
--label 'a b=1'
--health-interval -5s
--dns-search 'bad domain'
--dns-search ' a.test. '
--ulimit nofile=2:1
--ulimit nofile=-1:5
--ulimit files=2
--publish 0:80 --publish :81
--secret db --secret source=key,target=db
--config site --config site
--mount type=bind,source=../a,target=/b,consistency=Cached
--mount type=bind,source=/a,target=/b,bind-recursive=disabled
--mount type=volume,source=v,target=/b,volume-subpath=x
"""
"""Flags of `service create`, before the image."""
_UPDATE = r"""
--args 'a "b c"'
--args ''
--cap-add chown --cap-drop net_admin
--cap-add RESET --cap-drop kill
--config-add motd --config-rm site
--config-rm site --config-add source=site,target=/new
--secret-add source=key,target=tls.key --secret-rm db
--secret-rm db --secret-add source=db,target=new
--constraint-add node.id==a --constraint-rm node.labels.a==b
--container-label-add x=1 --container-label-rm cl
--container-label-rm cl --container-label-add cl=new
--label-add x=1 --label-rm sl
--label-rm sl --label-add sl=new
--detach --quiet --dns-add 8.8.8.8 --dns-rm 9.9.9.9
--dns-option-add ndots:2 --dns-option-rm ndots:1
--dns-search-add c.test --dns-search-rm a.test
--endpoint-mode dnsrr
--entrypoint '/bin/sh -c "a b"'
--entrypoint ''
--env-add C=3 --env-add A=new --env-rm B
--env-rm A --env-add A=new
--env-rm EMPTY
--env-add INHERITED --env-add ABSENT
--force
--generic-resource-add ssd=1 --generic-resource-rm gpu
--generic-resource-add gpu=4
--group-add staff --group-rm video
--health-cmd x
--health-cmd '' --health-interval 5s --health-retries 3 --health-start-period 1m --health-timeout 500ms
--no-healthcheck
--network-add bridge --network-rm host
--network-add host
--network-add name=back,alias=db --network-add front --network-rm host
--network-rm nosuch
--host-add three:10.0.0.3 --host-rm one
--host-rm one:10.0.0.1
--host-add two:10.0.0.2
--hostname ''
--hostname new
--image busybox
--image busybox:1.36 --no-resolve-image
--init
--init=false
--limit-cpu 0.5
--limit-memory 0 --limit-pids 20
--reserve-cpu 1.25 --reserve-memory 1g
--log-driver json-file --log-opt max-size=1m
--mount-add type=volume,source=a,target=/a --mount-rm /v
--mount-add type=tmpfs,target=/b
--oom-score-adj 0
--oom-score-adj 5
--placement-pref-add spread=node.labels.rack --placement-pref-rm spread=node.labels.zone
--publish-add 8081:81 --publish-rm 80
--publish-rm 53/udp
--publish-rm published=53,target=53,protocol=udp,mode=host
--publish-rm 80 --publish-add 9090:80
--publish-add 8080:80
--publish-add 9090:80
--read-only --tty=false
--replicas 0
--replicas-max-per-node 2
--restart-condition any
--restart-delay 0s --restart-max-attempts 0 --restart-window 1m30s
--rollback
--rollback-delay 1s
--rollback-failure-action continue --rollback-max-failure-ratio 0.3
--rollback-monitor 0s --rollback-order start-first --rollback-parallelism 0
--update-delay 1s
--update-failure-action rollback --update-max-failure-ratio 0.3
--update-monitor 0s --update-order start-first --update-parallelism 0
--stop-grace-period 0s --stop-signal ''
--sysctl-add net.c=1 --sysctl-rm net.a
--ulimit-add nofile=1024:2048 --ulimit-rm nproc
--user '' --workdir ''
--with-registry-auth
"""
"""Flags of `service update`. The service `full` has most settings, and `plain` has only an image."""
_OTHERS = r"""
service create --detach --name web busybox
service create --detach --name web busybox sleep 10
service create --detach --name web busybox:1.36 sh -c 'a b' --not-a-flag
service create --detach --name web busybox@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
service create --detach --name web --with-registry-auth registry.test:5000/app:1
secret create --label a=1 --label b new data
secret create --template-driver golang new data
config create --label a=1 --label b new data
config create --template-driver golang new data
node update --availability drain --label-add a=1 --label-add zone=b --label-rm x vm
node update --role manager --label-add a bare
node update --label-rm none vm
network create --driver bridge new
network create --driver overlay --attachable --internal --label a=1 --label b --opt a=1 --opt encrypted new
network create --driver overlay --ingress --scope swarm --ipam-driver default --ipam-opt a=b new
network create --driver overlay --ipv4 --ipv6=false new
network create --driver overlay --subnet 10.1.0.0/24 --gateway 10.1.0.5 --ip-range 10.1.0.128/25 new
network create --driver overlay --subnet 10.1.0.0/24,fd00::/64 --aux-address a=10.1.0.9 --aux-address b=fd00::9 new
network create --driver overlay --subnet 10.1.0.0/24 --subnet 10.1.0.0/25 new
network create --driver overlay --gateway 10.1.0.1 new
network create --driver overlay --subnet 10.1.0.0/24 --gateway 10.2.0.1 new
network connect back web
network connect --ip 10.1.0.5 --ip6 fd00::5 --link-local-ip 169.254.1.1 --gw-priority -1 back web
network connect --alias db,store --alias one --link db --link cache:memory back web
network connect --driver-opt a=1 --driver-opt 'b = 2' back web
network connect --driver-opt a back web
network connect --link a:b:c back web
network connect back
network disconnect back web
network disconnect --force back web
network rm back front
network rm back nosuch
network prune --force
swarm init --availability active
swarm init --availability drain --default-addr-pool 10.1.0.0/16,10.2.0.0/16 --default-addr-pool 10.3.0.9/16
swarm init --availability active --default-addr-pool-mask-length 26 --data-path-addr eth1 --data-path-port 5000
swarm join --availability active --token t --data-path-addr eth1 10.0.0.1
swarm update --autolock=false
swarm update --cert-expiry 2h --dispatcher-heartbeat 2s
swarm update --max-snapshots 2 --snapshot-interval 50 --task-history-limit 0
"""


def _lines(text: str) -> list[str]:
    return text.strip().splitlines()


CASES = [
    *(f"service create --name web --detach {flags} busybox" for flags in _lines(_CREATE)),
    *(f"service update --detach {flags} {name}" for flags in _lines(_UPDATE) for name in ("full", "plain")),
    *_lines(_OTHERS),
]
