"""Ten faults give ten messages and ten all-clears, by HTTP and by SMTP, although the leader changes twice."""

import os
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from core.linux.filesystems import space_of
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, add_target, create
from tests.support.lab.volumes import power_on, volumes
from tests.support.servers.pebble import run_pebble
from tests.support.servers.receivers import TOKEN, mail_server, web_hook
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(2400)]

PASSWORD = "s3cret-of-the-database"
ON_W1 = ("--constraint", "node.hostname==w1")
DOMAIN = "shop.example.com"
STACK = """
services:
  app:
    image: busybox
    command: [sh, -c, "{}"]
    environment: [PASSWORD={}]
    init: true
    deploy: {{placement: {{constraints: [node.hostname==w1]}}}}
"""
SUBJECTS = (
    *("node m1", "node m3 (disk)", "service loop", "service nowhere", "service report", "stack shop", "volume data"),
    *("cluster (backup)", "backup-target checked (backup)", f"route {DOMAIN} (certificate)"),
)


def deploy(cluster: Cluster, manager: str, script: str) -> None:
    file = STACK.format(script, PASSWORD).encode()
    cluster.pyswarm(manager, "stack", "deploy", "--detach=false", "-c", "-", "shop", input=file, check=False)


def queued_messages(cluster: Cluster) -> int:
    return sum(notifier["Queued"] for notifier in cluster.api("m1").get("/pyswarm/notifiers"))


def test_ten_faults_give_ten_messages_and_ten_all_clears(tmp_path: Path) -> None:
    own, of_volume, checked = (tmp_path / name for name in ("own", "of-volume", "checked"))
    with new_hosts(managers=3, workers=1, disk_size=1 << 30) as cluster, ExitStack() as stack:
        hook, mail = stack.enter_context(web_hook(GATEWAY)), stack.enter_context(mail_server(GATEWAY))
        pebble = stack.enter_context(run_pebble(GATEWAY))
        cluster.form()
        cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms")
        add_target(cluster, own, "_cluster")
        cluster.pyswarm("m1", "update", "--backup", "own every=1d")
        for name, target in (("data", of_volume), ("files", checked)):
            add_target(cluster, target, name)
            mount = f"src={name},dst=/data,volume-label=pyswarm.volume.backup={target.name}"
            create(cluster, name, "date >/data/file; sleep 10000", "--mount", mount, *ON_W1)
            wait_for("the first backup", lambda name=name: volumes(cluster).get(name, {}).get("Snapshots"), 120)
        deploy(cluster, "m1", "sleep 10000")
        for name, receiver in (("hook", hook), ("mail", mail)):
            cluster.pyswarm("m1", "notify", "add", name, "-", input=receiver.url.encode())

        create(cluster, "loop", 'echo "$PASSWORD"; exit 3', "--env", f"PASSWORD={PASSWORD}", "--replicas", "3", *ON_W1)
        create(cluster, "nowhere", "sleep 10000", "--constraint", "node.labels.zone==b")
        create(cluster, "report", "exit 1", "--cron", "* * * * *", "--restart-condition", "none", *ON_W1)
        web = ("--name", "web", "--route", f"{DOMAIN}:80", *ON_W1, "busybox", "httpd", "-f")
        cluster.pyswarm("m1", "service", "create", "--detach", *web)
        deploy(cluster, "m1", "exit 1")
        for target, command in ((own, ("backup",)), (of_volume, ("volume", "backup", "data"))):
            target.rename(target.with_suffix(".away"))
            target.touch()
            cluster.pyswarm("m1", *command, check=False)
        pack = max((checked / "files/data").rglob("*/*"), key=lambda file: file.stat().st_size)
        intact = pack.read_bytes()
        pack.write_bytes(intact[:20] + bytes(8) + intact[28:])
        assert "repository files" in cluster.pyswarm("m1", "volume", "target", "check", "checked", check=False)
        filler = cluster.host("m3").path("/var/lib/docker/filler")
        with filler.open("wb") as file:
            used, free = space_of(filler).bytes
            os.posix_fallocate(file.fileno(), 0, int(0.9 * (used + free)) - used)

        assert cluster.leader() == "m1"
        wait_for("some messages have arrived", lambda: len(hook.messages) >= 3 and hook.titles == mail.titles, 180)
        # A new leader repeats a message whose delivery the old one has not recorded.
        wait_for("the deliveries are recorded", lambda: not queued_messages(cluster))
        hook.status = 503
        cluster.host("m1").poweroff()
        begin = time.monotonic()
        wait_for("the lost leader is reported", lambda: "Problem: node m1" in mail.titles, 180)
        print(f"the lost leader was reported after {time.monotonic() - begin:.0f} s")
        wait_for("the receiver is a finding", lambda: "notifier hook" in cluster.pyswarm("m2", "explain"))
        hook.status = 200
        problems = sorted(f"Problem: {subject}" for subject in SUBJECTS)
        wait_for("ten messages", lambda: min(len(hook.messages), len(mail.messages)) >= 10, 300)
        assert hook.titles == mail.titles == problems

        power_on(cluster, "m1", "m2")
        filler.unlink()
        cluster.pyswarm("m2", "service", "update", "--detach", "--args", "sleep 10000", "loop")
        cluster.pyswarm("m2", "service", "update", "--detach", "--args", "true", "report")
        cluster.pyswarm("m2", "node", "update", "--label-add", "zone=b", "w1")
        os.kill(cluster.daemon(leader := cluster.leader()), signal.SIGKILL)
        wait_for("the daemon has ended", ignoring_errors(lambda: not cluster.api(leader).is_up()))
        cluster.start_daemons(leader)
        cluster.wait_ready(4)
        deploy(cluster, "m1", "sleep 20000")
        pebble.point(DOMAIN, *(host.address for host in cluster.hosts))
        cluster.pyswarm("m1", "cert", "renew", DOMAIN)
        for target, command in ((own, ("backup",)), (of_volume, ("volume", "backup", "data"))):
            target.unlink()
            target.with_suffix(".away").rename(target)
            cluster.pyswarm("m1", *command)
        pack.write_bytes(intact)
        cluster.pyswarm("m1", "volume", "target", "check", "checked")

        wait_for("ten all-clears", lambda: min(len(hook.messages), len(mail.messages)) >= 20, 600)
        time.sleep(30)
        print(*(f"{message.title}\n{message.body}\n" for message in hook.messages), sep="\n")
        assert hook.titles == mail.titles == [*problems, *(title.replace("Problem", "Resolved") for title in problems)]
        texts = "\n".join(message.body for message in (*hook.messages, *mail.messages))
        assert PASSWORD not in texts
        assert all(TOKEN not in host.path("/var/log/pyswarm.log").read_text() for host in cluster.hosts)
