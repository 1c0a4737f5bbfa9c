"""The examples and filters in the help of commands.

EXAMPLES and FILTERS are indexed by command, without the words `pyswarm`, `swarm` and `system`.
"""

from collections.abc import Iterable

import click

FIRST_EXAMPLES = (
    "pyswarm init --ssh root@192.0.2.1    # create a cluster on this host",
    "pyswarm deploy                       # deploy the compose file in this folder",
    "pyswarm status                       # show what needs attention",
)
EXAMPLES = {
    "deploy": ["pyswarm deploy -m 'Add coupons'", "pyswarm deploy web worker", "pyswarm deploy --stack shop-staging"],
    "ps": ["pyswarm ps", "pyswarm ps shop web"],
    "logs": ["pyswarm logs --follow --tail 10", "pyswarm logs --since 2h web worker"],
    "plan": ["pyswarm plan", "pyswarm plan --prune"],
    "releases": ["pyswarm releases"],
    "rollback": ["pyswarm rollback", "pyswarm rollback 5"],
    "scale": ["pyswarm scale web=3"],
    "restart": ["pyswarm restart", "pyswarm restart web worker"],
    "stop": ["pyswarm stop", "pyswarm stop worker"],
    "start": ["pyswarm start", "pyswarm start worker"],
    "run": ["pyswarm run web python manage.py createsuperuser", "pyswarm run -T web python - < script.py"],
    "check": ["pyswarm check", "pyswarm check 192.0.2.1"],
    "init": ["pyswarm init --advertise-addr 192.0.2.1", "pyswarm init --ssh root@192.0.2.1"],
    "migrate copy": ["pyswarm migrate copy", "pyswarm migrate copy --with-registry-auth"],
    "context create": ["pyswarm context create shop ssh://root@192.0.2.1 ssh://root@192.0.2.2 ssh://root@192.0.2.3"],
    "context use": ["pyswarm context use shop"],
    "context update": ["pyswarm context update --host-rm ssh://root@192.0.2.1 --host-add ssh://root@192.0.2.4 shop"],
    "env import": ["pyswarm env import production.env"],
    "env set": ["pyswarm env set WORKERS=4 LOG_LEVEL=info", "pyswarm env set SECRET_KEY < key-file"],
    "node add": [
        "pyswarm node add root@192.0.2.4 root@192.0.2.5",
        "pyswarm node add --role manager --advertise-addr eth1 admin@192.0.2.2:2222",
    ],
    "join": ["pyswarm join --token - 192.0.2.1:2377 < token-file"],
    "reconnect": ["pyswarm reconnect 192.0.2.1 192.0.2.2 192.0.2.3", "pyswarm reconnect --advertise-addr eth1"],
    "join-token": ["pyswarm join-token -q worker"],
    "update": [
        "pyswarm update --autolock=true --task-history-limit 10",
        "pyswarm update --backup 'offsite every=1h keep=24h,7d,4w'",
    ],
    "ca": ["pyswarm ca > root.pem", "pyswarm ca --rotate"],
    "recover": [
        "pyswarm recover --ssh root@192.0.2.9 --credentials backup.env s3:https://s3.example.com/backups",
        "pyswarm recover --trial --credentials backup.env /mnt/nas/backups",
    ],
    "status": ["pyswarm status", "pyswarm status --strict --format json"],
    "audit": ["pyswarm audit --since 24h --stack shop", "pyswarm audit --user ana --format json"],
    "notify add": ["pyswarm notify add team - < url-file", "pyswarm notify add --heartbeat watch - < url-file"],
    "team create": ["pyswarm team create shop --domains shop.example.com --max-memory 16G"],
    "team update": ["pyswarm team update shop --allow backup:offsite --ports-rm 8000-8099"],
    "node upgrade": ["pyswarm node upgrade", "pyswarm node upgrade --reboot", "pyswarm node upgrade admin@192.0.2.4"],
    "gateway enable": ["pyswarm gateway enable ops.example.com"],
    "user add": [
        "pyswarm user add USER --grant deployer:shop --grant viewer:blog",
        "pyswarm user add ci --grant deployer:shop --issuer https://gitlab.com --claim project_id=42 --claim ref=main",
    ],
    "login": ["pyswarm login", "pyswarm login < invitation-file"],
    "connect": ["pyswarm connect -- docker service ls"],
    "node rm": ["pyswarm node rm --drain w1"],
    "backup": ["pyswarm backup", "pyswarm backup --passphrase-file /root/passphrase /mnt/swarm.backup"],
    "restore": ["pyswarm restore --passphrase-file /root/passphrase /mnt/swarm.backup"],
    "dashboard": ["pyswarm dashboard", "pyswarm dashboard --read-only --port 9000"],
    "exec": ["pyswarm exec web", "pyswarm exec -it web.3 sh", "pyswarm exec db psql < dump.sql"],
    "cp": ["pyswarm cp web:/app/media ./media", "pyswarm cp dump.sql db.1:/tmp/", "pyswarm cp web:/etc - > etc.tar"],
    "explain": ["pyswarm explain", "pyswarm explain --all --filter stack=shop"],
    "info": ["pyswarm info"],
    "events": ["pyswarm events --since 1h --filter type=service"],
    "port-forward": [
        "pyswarm port-forward db 15432:5432",
        "pyswarm port-forward --address 0.0.0.0 web.3 :80 8443:443",
    ],
    "stats": ["pyswarm stats", "pyswarm stats web", "pyswarm stats --nodes --no-stream"],
    "metrics grafana": ["pyswarm metrics grafana > pyswarm.json"],
    "metrics alerts": ["pyswarm metrics alerts > alerts.yml"],
    "node ls": ["pyswarm node ls --filter role=manager"],
    "node inspect": ["pyswarm node inspect --pretty w1"],
    "node ps": ["pyswarm node ps w1"],
    "node update": [
        "pyswarm node update --availability drain w1",
        "pyswarm node update --availability drain --move-volumes w1",
        "pyswarm node update --label-add zone=a w1",
    ],
    "network create": [
        "pyswarm network create backend",
        "pyswarm network create --subnet 10.20.0.0/24 --internal database",
    ],
    "network ls": ["pyswarm network ls --filter driver=overlay"],
    "volume ls": ["pyswarm volume ls", "pyswarm volume ls --all --filter node=w1"],
    "volume inspect": ["pyswarm volume inspect --pretty shop_data"],
    "volume update": [
        "pyswarm volume update --placement move --standby 5m shop_data",
        "pyswarm volume update --backup 'offsite every=1h keep=24h,7d,4w' shop_data",
        "pyswarm volume update --unset placement shop_data",
    ],
    "volume adopt": ["pyswarm volume adopt --node w2 shop_data"],
    "volume forget": ["pyswarm volume forget --node-is-off shop_cache"],
    "volume rm": ["pyswarm volume rm shop_data", "pyswarm volume rm --node w1 --copy standby shop_data"],
    "volume move": ["pyswarm volume move --to w2 shop_data", "pyswarm volume move --cancel shop_data"],
    "volume backup": ["pyswarm volume backup shop_data"],
    "volume backups": ["pyswarm volume backups shop_data"],
    "volume restore": [
        "pyswarm volume restore --to w2 --node-is-off shop_data",
        "pyswarm volume restore --from standby --node-is-off shop_data",
        "pyswarm volume restore --from 4f2a9c1e --as trial shop_data",
    ],
    "volume target create": [
        "pyswarm volume target create --secret restic-keys offsite s3:https://s3.example.com/backups",
        "pyswarm volume target create --secret restic-password nas /mnt/nas/backups",
    ],
    "image push": ["pyswarm image push web:1.2", "pyswarm image push 4f2a9c1e77d0 shop/web:test"],
    "image ls": ["pyswarm image ls --filter name=shop/"],
    "image inspect": ["pyswarm image inspect --pretty shop/web"],
    "image rm": ["pyswarm image rm web:1.2 shop/web@4f2a9c1e77d0"],
    "image prune": ["pyswarm image prune --keep 0 --min-age 0s --dry-run"],
    "router update": [
        "pyswarm router update --http-port 8080 --no-tls --trusted-proxy 192.0.2.0/24",
        "pyswarm router update --global --image haproxy:3.2",
    ],
    "maintenance on": ["pyswarm maintenance on", "pyswarm maintenance on --allow 203.0.113.7 shop"],
    "route ls": ["pyswarm route ls --filter stack=shop"],
    "cert ls": ["pyswarm cert ls"],
    "cert root": ["pyswarm cert root > root.pem"],
    "secret ls": ["pyswarm secret ls --filter name=shop_"],
    "secret create": ["pyswarm secret create db-password password.txt", "pwgen 32 1 | pyswarm secret create key -"],
    "secret update": ["pyswarm secret update db-password new-password.txt"],
    "config create": ["pyswarm config create nginx.conf ./nginx.conf"],
    "config update": ["pyswarm config update nginx.conf ./nginx.conf"],
    "service create": [
        "pyswarm service create --name web --replicas 3 --publish 8080:80 nginx",
        "pyswarm service create --name shop --route shop.example.com:8000 example.com/shop:2",
        "pyswarm service create --name db --secret db-password --mount type=volume,source=db,target=/data postgres",
        "pyswarm service create --name api --network backend --network name=database,alias=reader example.com/api:2",
        "pyswarm service create --name agent --mode global --env-file agent.env example.com/agent:2",
        "pyswarm service create --mode replicated-job --replicas 5 busybox sh -c 'echo done'",
        "pyswarm service create --name report --cron '30 2 * * *' --cron-timezone Europe/Berlin example.com/report:2",
        "pyswarm service create --name proxy --sidecar-of api --sidecar-shares network example.com/proxy:2",
    ],
    "service update": [
        "pyswarm service update --image nginx:1.27 --update-parallelism 2 --update-delay 10s web",
        "pyswarm service update --image shop:2 --canary-steps 10,50 --canary-interval 2m web",
        "pyswarm service update --autoscale 2-10 --autoscale-cpu 0.5 web",
        "pyswarm service update --publish-rm 80 --publish-add 9090:80 web",
    ],
    "service scale": ["pyswarm service scale web=5 api=2"],
    "service ls": ["pyswarm service ls --filter label=team=shop --format '{{.Name}} {{.Replicas}}'"],
    "service explain": ["pyswarm service explain web"],
    "service inspect": ["pyswarm service inspect --pretty web"],
    "service promote": ["pyswarm service promote web"],
    "service rm": ["pyswarm service rm web"],
    "service rollback": ["pyswarm service rollback web"],
    "service history": ["pyswarm service history --since 3h web"],
    "service ps": ["pyswarm service ps --filter desired-state=running web"],
    "service logs": [
        "pyswarm service logs --follow --tail 100 web",
        "pyswarm service logs --grep timeout --since 2h web",
    ],
    "service rebalance": ["pyswarm service rebalance --start-first web"],
    "stack deploy": [
        "pyswarm stack deploy",
        "pyswarm stack deploy -c compose.yml --prune -m 'Add coupons' shop",
        "pyswarm stack deploy shop web worker",
        "pyswarm stack deploy --pull --builder node",
    ],
    "stack plan": ["pyswarm stack plan --prune"],
    "stack cancel": ["pyswarm stack cancel shop"],
    "stack config": ["pyswarm stack config -c compose.yml -c production.yml"],
    "stack explain": ["pyswarm stack explain shop"],
    "stack ls": ["pyswarm stack ls"],
    "stack ps": ["pyswarm stack ps --no-trunc shop"],
    "stack releases": ["pyswarm stack releases shop"],
    "stack stop": ["pyswarm stack stop shop", "pyswarm stack stop shop worker"],
    "stack start": ["pyswarm stack start shop"],
    "stack restart": ["pyswarm stack restart shop", "pyswarm stack restart -m 'Empty the cache' shop web"],
    "stack rm": ["pyswarm stack rm shop"],
    "stack services": ["pyswarm stack services shop"],
    "stack rollback": ["pyswarm stack rollback shop", "pyswarm stack rollback --run-jobs shop 5"],
    "stack run": [
        "pyswarm stack run shop_web python manage.py createsuperuser",
        "pyswarm stack run -T web python - < script.py",
        "pyswarm stack run --build web python manage.py migrate --plan",
    ],
    "stack logs": ["pyswarm stack logs --follow --tail 10 shop"],
}

_DEPENDENCIES = "id, label, name"
_SERVICES = "id, label, mode, name, runtime"
_TASKS = "desired-state, id, label, name, node, runtime, service"
_EVENTS = (
    "backup-target, certificate, config, container, daemon, environment, event, gateway, image, label, network, node, "
    "notifier, path, plugin, release, router, scope, secret, service, team, type, user, volume"
)
FILTERS = {
    "cert ls": _DEPENDENCIES,
    "config ls": _DEPENDENCIES,
    "events": _EVENTS,
    "explain": "code, service, severity, stack, subject",
    "image ls": _DEPENDENCIES,
    "network ls": "dangling, driver, id, label, name, scope, type",
    "network prune": "label, label!, until",
    "node ls": "id, label, membership, name, node.label, role",
    "node ps": _TASKS,
    "notify ls": _DEPENDENCIES,
    "user ls": _DEPENDENCIES,
    "team ls": _DEPENDENCIES,
    "route ls": "host, service, stack",
    "secret ls": _DEPENDENCIES,
    "service ls": _SERVICES,
    "service ps": _TASKS,
    "stack ps": "desired-state, id, label, name, node, runtime",
    "stack services": _SERVICES,
    "volume ls": "id, label, name, node, service",
    "volume target ls": _DEPENDENCIES,
}


def command_name(ctx: click.Context) -> str:
    """Return the key of the command in the tables of this module."""
    return ctx.command_path.partition(" ")[2].removeprefix("swarm ").removeprefix("system ")


def write_epilog(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the filters and examples of the command in `ctx`, if it has any."""
    name = command_name(ctx)
    if name in FILTERS:
        with formatter.section("Filters"):
            formatter.write_text(FILTERS[name])
    if name in EXAMPLES:
        write_examples(formatter, EXAMPLES[name])


def write_examples(formatter: click.HelpFormatter, examples: Iterable[str]) -> None:
    with formatter.section("Examples"):
        for example in examples:
            formatter.write(f"{'':>{formatter.current_indent}}{example}\n")
