"""Compares the output and exit codes of `pyswarm` and `docker` on the same server."""

import json
import re
from dataclasses import replace

import pytest

from core.model import LogLine, PortConfig, PublishMode, TaskState
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import START, MemoryCluster

pytestmark = pytest.mark.usefixtures("cluster")

SAME = """
    node ls
    node ls -q
    node list
    node ls --format json
    node ls --format raw
    node ls --format {{.ID}}|{{.Self}}|{{json|.Hostname}}
    node ls --format table|{{.Hostname}}\\t{{.Self}}\\t{{.TLSStatus}}
    node ls --filter role=worker --filter name=vm2
    node ls --filter node.label=a=b --filter label=x
    node ls --filter foo=bar
    node ls --filter role=foo
    node ls --filter membership=foo
    node inspect self
    node inspect self vm2 nosuch
    node inspect --pretty self
    node inspect --pretty vm2
    node inspect nosuch
    node inspect --format {{.Spec.Role}}|{{.Status.Addr}}|{{.Spec.Labels.none}} self vm2
    node inspect -f {{range|$k,$v:=.Description.Engine.Plugins}}{{$k}}={{$v.Name}}{{end}} self
    node ps
    node ps vm2
    node ps nosuch
    node ps nosuch vm2
    node ps -q
    node ps -q --no-trunc
    node ps --filter desired-state=running --no-trunc self
    node update vm2
    node update --label-rm x vm2
    node update --label-add a=b --label-add c vm2
    node update --role manager vm2
    node promote vm
    node demote vm2
    node rm nosuch vm9
    service ls
    service ls -q
    service ls --format json
    service ls --format raw
    service ls --format {{.Name}}|{{.Ports}}
    service ls --format table|{{upper|.Name}}\\t{{truncate|.ID|3}}\\t{{json|.Name}}\\t{{pad|.Name|2|2}}
    service ls --filter name=web --filter mode=replicated
    service ls --filter name=nope
    service ls --filter foo=bar
    service ls --filter name
    service ls -x
    service ls --foo
    service ls extra
    service inspect web
    service inspect --format json web
    service inspect --pretty web
    service inspect --pretty agent
    service inspect --format {{json|.Endpoint.Ports}} web
    service inspect --format {{.Endpoint.VirtualIPs}} web
    service inspect --pretty --format x web
    service inspect nosuch
    service inspect web nosuch -f {{.Spec.Name}}
    service inspect web -f {{.CreatedAt}}|{{.Spec.TaskTemplate.ContainerSpec.StopGracePeriod}}|{{.UpdateStatus}}
    service inspect web -f {{json|.Spec.Mode}}
    service inspect --format pretty agent
    service inspect --format {{if|.Spec.Mode.Global}}global{{end}}|{{.Spec.Mode.Global}} agent
    service inspect --format {{.Endpoint.Ports}}|{{.Version}}|{{.Spec.UpdateConfig}}|{{.Spec.Annotations.Name}} web
    service ls --format {{html|.Ports}}|{{urlquery|.Ports}}
    node inspect --format {{.Description.Platform}}|{{.Status}}|{{.Description.Engine}}|{{.ManagerStatus}} self
    info --format {{.Swarm.RemoteManagers}}|{{.Swarm.LocalNodeState}}
    version --format {{.Server.APIVersion}}|{{.Server.Version}}
    service ps web
    service ps agent
    service ps web agent nosuch
    service ps nosuch
    service ps -q web
    service ps --no-trunc --no-resolve web
    service ps --filter node=self --filter desired-state=running web
    service ps --format json web
    service ps --format raw web
    service logs web
    service logs -n 1 web
    service logs -n=1 web
    service logs --timestamps --no-task-ids web
    service logs --details web
    service logs --raw web
    service logs --raw --details web
    service logs --no-trunc --no-resolve web
    service logs --since 2020-01-01 --tail=5 agent
    service logs --tail foo web
    service logs nosuch
    service scale -d=true web=2
    service scale --detach=true web=2 nosuch=3
    service scale -d agent=2
    service rm nosuch web9
    service rollback -d web
    service update
    service update --detach=false nosuch
    service update -d --rollback --force web
    service update -d --publish-add 90:90 web
    service update -d --env-add A=2 --constraint-add node.role==manager web
    service create -d --mode global --replicas 2 busybox
    service create -d --name web busybox
    service create -d --name bad/name busybox
    service create -d --constraint foo busybox
    service create -d --name x --limit-memory 1 busybox
    service create -d --name pc --publish 8080:80 busybox
    service create --limit-memory
    swarm init
    swarm join-token worker
    swarm join-token -q manager
    swarm update --dispatcher-heartbeat 3s
    swarm update --cert-expiry 30m
    swarm leave
""".strip().splitlines()

READING = ("ls", "list", "inspect", "ps", "logs")
"""The subcommands that change nothing."""

ADVICE = "pyswarm adds an example"
DIFFERENT = {
    "service ls --quite": "pyswarm suggests a similar flag",
    "service ls --format {{.Foo}}": "Go's message has details of Go's types",
    "service inspect web -f {{.Foo": "Go's message has details of Go's types",
    "service inspect web -f {{.UpdateStatus.State}}": "Go's message has details of Go's types and an empty line",
    "service inspect --pretty web nosuch": "Docker prints no service if one is missing",
    "node ps self vm2": "Docker lists the tasks of the first node twice",
    "service ps": "Docker prints two hints, `See` and `Run`",
    "node inspect": "Docker prints two hints, `See` and `Run`",
    "node foo": "pyswarm's usage line includes the group's flags",
    "service update -d --replicas 3 agent": "Docker's message does not mention replicated jobs",
    "service scale web": ADVICE,
    "service scale -d web=x": ADVICE,
    "service create --limit-memory x busybox": ADVICE,
    "service create --reserve-cpu x busybox": ADVICE,
    "service create --restart-delay x busybox": ADVICE,
    "service create --replicas -1 busybox": ADVICE,
    "service create --publish a:b busybox": ADVICE,
    "service create --publish localhost:80:80 busybox": ADVICE,
    "service create --mount foo busybox": ADVICE,
    "service create --mount type=bind busybox": ADVICE,
    "service create --label =x busybox": ADVICE,
    "service create --env =x busybox": ADVICE,
    "service create -d --mode foo busybox": ADVICE,
    "service create -d --restart-condition foo busybox": ADVICE,
    "service create -d --update-order foo busybox": ADVICE,
    "service create --restart-max-attempts -1 busybox": ADVICE,
    "service create --stop-grace-period 5 busybox": ADVICE,
    "service create --publish published=80,target=80,mode=foo busybox": ADVICE,
    "service create --publish published=80,target=80,foo=bar busybox": ADVICE,
    "node update --availability foo vm2": ADVICE,
    "node update --role foo vm2": ADVICE,
    "swarm init --availability foo": ADVICE,
    "swarm update --task-history-limit x": ADVICE,
    "--version": "the versions differ",
    "service update -d --args a'b web": ADVICE,
    "service logs --since foo web": ADVICE,
    "swarm join-token foo": ADVICE,
    "swarm join": "pyswarm prints `pyswarm swarm join`, but `as_pyswarm` turns `docker swarm join` into `pyswarm join`",
}
"""Commands whose messages differ from Docker's messages, each with the reason. The exit codes are the same."""

EVERYTHING = """
    --publish 8080-8081:80-81 --publish 9000:9 --publish 9001:9 --publish mode=host,published=82,target=82
    --env A=1 --env B=2 --label x=y --label a=b --container-label c=d --hostname h --user 1:2 --workdir /w
    --entrypoint sh --stop-signal SIGINT --stop-grace-period 7s --limit-memory 64m --limit-cpu .5 --reserve-memory 10m
    --reserve-cpu .1 --mount type=bind,source=/tmp,target=/h,readonly --mount type=tmpfs,target=/t
    --mount type=volume,source=v,target=/v --constraint node.role!=x --constraint node.labels.q!=1
    --restart-condition on-failure --restart-delay 3s --restart-max-attempts 4 --restart-window 9s
    --update-parallelism 2 --update-delay 90s --update-order start-first --replicas 2
"""


@pytest.fixture
async def cluster(node: FakeNode, docker: DockerCli) -> MemoryCluster:
    """A manager `vm`, a worker `vm2`, and the services `web` and `agent`. Each task has two log lines.

    The spec of `web` sets most fields. One task of `web` has failed.
    """
    await docker("swarm", "init", "--advertise-addr", "10.231.0.1")
    node.cluster.make_ages_steady()
    await node.cluster.add_node("vm2")
    await docker("service", "create", "-d", "--name", "web", *EVERYTHING.split(), "busybox", "sleep", "1000")
    await docker("service", "create", "-d", "--name", "agent", "--mode", "global", "busybox")
    await node.cluster.write(_report_port_and_failure)
    node.cluster.lines = [
        LogLine(task.service_id, task.node_id, task.id, START, is_stderr, b"hello\n")
        for task in node.cluster.tasks.values()
        for is_stderr in (False, True)
    ]
    return node.cluster


@pytest.fixture
def pyswarm(socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


def _report_port_and_failure(tx: Transaction) -> None:
    """Report a published port for the first task of `web`, and a failure for the second task."""
    service = next(service for service in tx.services() if service.spec.name == "web")
    first, second = sorted(tx.tasks_of_service(service.id), key=lambda task: task.slot)
    published = (PortConfig(target_port=82, published_port=82, publish_mode=PublishMode.HOST),)
    tx.update(replace(first, status=replace(first.status, ports=published)))
    failed = replace(second.status, state=TaskState.FAILED, err="task: non-zero exit (1): and why, at some length")
    tx.update(replace(second, status=failed))


def words(line: str) -> list[str]:
    """Return the arguments in `line`, in which `|` stands for a space."""
    return [word.replace("|", " ") for word in line.split()]


def as_pyswarm(text: str) -> str:
    """Return output of `docker` with the command's name replaced by `pyswarm`."""
    text = text.replace("docker swarm join", "pyswarm join").replace("`docker ", "`pyswarm ")
    text = text.replace('"docker swarm ', '"pyswarm ')
    return re.sub(r"(?<=[' ])docker(?=[ :])", "pyswarm", re.sub(r"^docker", "pyswarm", text))


def with_one_cluster(lines: list[str]) -> dict[str, list[str]]:
    """Group the lines, so that each group can run on one cluster.

    A line that may change the cluster is a group of its own. The other lines are grouped by command.
    """
    groups: dict[str, list[str]] = {}
    for line in map(str.strip, lines):
        noun, verb, *_ = line.split()
        groups.setdefault(f"{noun} {verb}" if verb in READING else line, []).append(line)
    return groups


@pytest.mark.parametrize("lines", with_one_cluster(SAME).values(), ids=with_one_cluster(SAME))
async def test_output_and_exit_code_match_docker(docker, pyswarm, lines):
    for line in lines:
        theirs, ours = await docker.run(*words(line)), await pyswarm.run(*words(line))
        assert ours == Result(theirs.exit, as_pyswarm(theirs.stdout), as_pyswarm(theirs.stderr)), line


async def test_exit_code_matches_docker_where_the_wording_differs(docker, pyswarm, cluster):
    before = cluster.store.index
    for line in DIFFERENT:
        theirs, ours = await docker.run(*words(line)), await pyswarm.run(*words(line))
        assert ours.exit == theirs.exit, line
        assert (ours.stdout, ours.stderr) != (as_pyswarm(theirs.stdout), as_pyswarm(theirs.stderr)), (
            f"the output no longer differs: {line}"
        )
        assert bool(ours.stderr) == bool(theirs.stderr), line
        assert cluster.store.index == before, f"the command changed the cluster: {line}"


async def test_inspect_keeps_dockers_order_of_keys(docker, pyswarm):
    """Docker's command sorts maps by key and prints fields in the order of its Go types."""
    labels = ("--label", "z=1", "--label", "b=2", "--container-label", "y=1", "--container-label", "a=2")
    await pyswarm("service", "create", "-d", "--name", "first", *labels, "--stop-signal", "SIGINT", "busybox")
    await pyswarm("service", "update", "-d", "--label-add", "a=3", "first")
    await docker("service", "create", "-d", "--name", "second", "--init", "--stop-signal", "SIGINT", "busybox")
    for name in ("first", "second"):
        assert (await pyswarm("service", "inspect", name)) == (await docker("service", "inspect", name))


SECRETS_AND_CONFIGS = r"""
    secret ls --format json
    secret ls --format raw
    secret ls --format {{.Name}}|{{.Label|"com.example.disk-type"}}
    secret ls --format table|{{.Name}}\t{{.Label|"com.example.disk-type"}}
    secret inspect --pretty db
    secret inspect --format {{json|.Spec}} db
    config ls --format table|{{.Name}}\t{{.Labels}}
    config inspect --format pretty site
    config inspect --format {{printf|"%s"|.Spec.Data}} site
    config inspect --format {{.Spec.Data}}|{{json|.Spec.Data}}|{{.Spec.Templating}} site
    service inspect --format {{.JobStatus.JobIteration.Index}}|{{.JobStatus.JobIteration}} job
""".strip().splitlines()


async def test_output_for_secrets_configs_and_jobs_matches_docker(docker, pyswarm):
    # Each object has only one label, because Docker prints several labels in random order.
    await docker("secret", "create", "--label", "com.example.disk-type=<ssd>", "db", "-", stdin="x")
    await docker("config", "create", "--label", "a=1", "--template-driver", "golang", "site", "-", stdin="Größe\n<a>")
    await docker("service", "create", "-d", "--name", "job", "--mode", "replicated-job", "busybox")
    for line in SECRETS_AND_CONFIGS:
        assert await pyswarm.run(*words(line)) == await docker.run(*words(line)), line


async def test_info_and_version_print_one_json_object(pyswarm):
    assert json.loads((await pyswarm("info", "--format", "json")).stdout)["Swarm"]["LocalNodeState"] == "active"
    assert json.loads((await pyswarm("version", "--format", "json")).stdout)["Server"]["ApiVersion"]


@pytest.mark.parametrize(
    "command",
    [
        "update --snapshot-interval 0",
        "update --dispatcher-heartbeat 0",
        "update --cert-expiry 0s",
        "ca --rotate --cert-expiry 0s",
        "init --default-addr-pool-mask-length 0",
    ],
)
async def test_setting_of_zero_is_refused_instead_of_becoming_the_default(pyswarm, command):
    refused = await pyswarm.run("swarm", *command.split())
    assert refused.exit != 0
    assert f'for "{command.split()[-2]}" flag: it must be more than 0' in refused.stderr


async def test_info_has_dockers_wording_and_order(docker, pyswarm):
    await pyswarm("update", "--dispatcher-heartbeat", "2s", "--cert-expiry", "48h", "--task-history-limit", "3")
    ours, theirs = (await pyswarm("info")).lines, iter((await docker("info")).lines)
    own_settings = ("Volume Placement: ", "Release ", "Encrypt Networks: ")
    ours = [line for line in ours if not line.startswith(own_settings)]
    assert "Heartbeat Period: 2 seconds" in ours
    assert ours[1:] == [line for line in theirs if line in ours[1:]], "wording or order differs"
    await pyswarm("update", "--dispatcher-heartbeat", "1500ms")
    assert "Heartbeat Period: 1.5s" in (await pyswarm("info")).lines
