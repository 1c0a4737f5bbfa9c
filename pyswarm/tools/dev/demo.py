"""The demo: create a cluster of five hosts and a service, deploy a project, and then deploy a broken version of it.

Usage: python -m pyswarm.tools.dev.demo PATH/examples/hello
"""

import shlex
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.client import OK, HTTPConnection, HTTPException
from itertools import cycle
from pathlib import Path

from pyswarm.tools.dev.host import Host
from pyswarm.tools.dev.init import OWN_FOLDER
from pyswarm.tools.dev.lab import Lab
from pyswarm.tools.dev.shell import LabError

SERVICE_PORT = 8081
PROJECT_PORT = 8080
"""The port that the project's compose file publishes."""
PROJECT_FOLDER = f"{OWN_FOLDER}/hello"
REPLICAS = 3
SERVE = "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 80 -h /www"
_DEPLOY = ("pyswarm", "stack", "deploy", "--resolve-image", "never", "-c", f"{PROJECT_FOLDER}/compose.yml")
_BROKEN_COMMAND = 'CMD ["httpd", "-f", "-p", "80", "-h", "/wwww"]'
_ANSWER_SECONDS = 60.0
_REQUEST_INTERVAL = 0.02


def main(project: Path) -> int:
    lab = Lab()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        lab.down()
        hosts = lab.up(managers=3, workers=2, report=say)
        form_cluster(hosts)
        create_service(hosts)
        deploy_project(hosts, project)
        deploy_broken_version(hosts)
    except KeyboardInterrupt:
        say("interrupted; removing the hosts")
        lab.down()
        return 130
    except LabError as error:
        say(f"failed: {error}")
        say("the hosts and their logs stay; to remove them:")
        suggest("dev down")
        return 1
    explain()
    return 0


def say(line: str) -> None:
    print(f"demo: {line}", file=sys.stderr, flush=True)


def form_cluster(hosts: Sequence[Host]) -> None:
    """Create a cluster on the first host. The hosts m2, m3, ... join as managers, and w1, w2, ... as workers."""
    first, *others = hosts
    run_shown(first, "pyswarm", "init", "--advertise-addr", first.address)
    for host in others:
        role = "manager" if host.name.startswith("m") else "worker"
        token = first.run("pyswarm", "join-token", "-q", role).stdout
        say(f"{host.name}# pyswarm join --token - {first.address}:2377   (as a {role})")
        host.run("pyswarm", "join", "--token", "-", f"{first.address}:2377", input=token)
    run_shown(first, "pyswarm", "node", "ls")


def create_service(hosts: Sequence[Host]) -> None:
    """Create a service, and show that each of its tasks answers through each host."""
    flags = ("--name", "web", "--replicas", str(REPLICAS), "--publish", f"{SERVICE_PORT}:80", "--no-resolve-image")
    run_shown(hosts[0], "pyswarm", "service", "create", *flags, "busybox", "sh", "-c", SERVE)
    run_shown(hosts[0], "pyswarm", "service", "ps", "web")
    for host in hosts:
        show_responses(host, SERVICE_PORT, REPLICAS)


def deploy_project(hosts: Sequence[Host], project: Path) -> None:
    say(f"copying {project} to {PROJECT_FOLDER} on {hosts[0].name}")
    shutil.copytree(project, hosts[0].path(PROJECT_FOLDER))
    run_shown(hosts[0], *_DEPLOY)
    for host in hosts:
        show_responses(host, PROJECT_PORT, 1)


def deploy_broken_version(hosts: Sequence[Host]) -> None:
    """Deploy a version that cannot start, and count the failed requests. Raises LabError if there are any."""
    dockerfile = hosts[0].path(f"{PROJECT_FOLDER}/Dockerfile")
    working = dockerfile.read_text()
    say(f"adding a typo to the Dockerfile, and deploying it while all hosts get requests: {_BROKEN_COMMAND}")
    dockerfile.write_text(f"{working}{_BROKEN_COMMAND}\n")
    with steady_requests(hosts) as responses:
        run_shown(hosts[0], *_DEPLOY, expected_status=1)
    dockerfile.write_text(working)
    run_shown(hosts[0], "pyswarm", "stack", "releases", "hello")
    failed = responses.count(None)
    say(f"{failed} of {len(responses)} requests failed during the broken deployment")
    if failed:
        raise LabError("a broken deployment must not fail any request")


def run_shown(host: Host, *command: str, expected_status: int = 0) -> None:
    """Run `command` on the host and show its output here. Raises LabError if it ends with another status."""
    say(f"{host.name}# {shlex.join(command)}")
    status = host.call(*command)
    if status != expected_status:
        log = host.disk / "log/pyswarm.log"
        raise LabError(f"{command[0]} {command[1]} ended with status {status}, not {expected_status}; see {log}")


def show_responses(host: Host, port: int, count: int) -> None:
    """Send requests until there are `count` different responses, and print them. Raises LabError after 60 s."""
    url = f"http://{host.address}:{port}"
    seen: set[str] = set()
    deadline = time.monotonic() + _ANSWER_SECONDS
    while len(seen) < count:
        if time.monotonic() > deadline:
            raise LabError(f"{url} gave {len(seen)} of {count} expected responses within {_ANSWER_SECONDS:g} s")
        response = request(host.address, port)
        if response is not None:
            seen.add(response)
        time.sleep(_REQUEST_INTERVAL)
    say(f"{url} ({host.name}) answered with {', '.join(sorted(seen))}")


@contextmanager
def steady_requests(hosts: Sequence[Host]) -> Iterator[list[str | None]]:
    """Request the project's page from the hosts in turn until the block ends. Yield the results of `request`."""
    responses: list[str | None] = []
    stopped = threading.Event()

    def send() -> None:
        for host in cycle(hosts):
            responses.append(request(host.address, PROJECT_PORT))
            if stopped.wait(_REQUEST_INTERVAL):
                return

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield responses
    finally:
        stopped.set()
        thread.join()


def request(address: str, port: int) -> str | None:
    """Return the body of the response to `GET /`, or None if the request fails."""
    connection = HTTPConnection(address, port, timeout=5)
    try:
        connection.request("GET", "/")
        response = connection.getresponse()
        if response.status != OK:
            return None
        return response.read().decode(errors="replace").strip()
    except OSError, HTTPException:
        return None
    finally:
        connection.close()


def explain() -> None:
    say("the cluster is up. To explore it:")
    suggest("dev exec m1 pyswarm status")
    suggest("dev exec m1 pyswarm service scale web=5")
    suggest("dev poweroff w1 && sleep 10")
    suggest("dev exec m2 pyswarm service ps web")
    say("to take it down:")
    suggest("dev down")


def suggest(arguments: str) -> None:
    """Print a pyswarm command for the user to copy."""
    print(f"    {Path(sys.executable).with_name('pyswarm')} {arguments}", file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
