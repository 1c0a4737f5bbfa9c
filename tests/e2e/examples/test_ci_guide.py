"""Follows docs/guides/ci.md from a push to production, while visitors ask both stacks for their page."""

import asyncio
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event

import pytest

from tests.e2e.examples.one_server import MACHINE, reader_of
from tests.support.guides import DOMAIN, GATEWAY, Reader
from tests.support.lab.cluster import PYSWARM, Cluster, new_hosts
from tests.support.lab.shop import Requests, steady_requests
from tests.support.manual import SHELL
from tests.support.pipelines import script_of
from tests.support.servers.oidc import SigningIssuer, signing_issuer
from tests.support.servers.pebble import PROGRAMS, run_pebble
from tests.support.system.git import git
from tests.support.system.namespaces import thread_in
from tests.support.waiting import wait_for

pytestmark = [
    *(pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)),
    pytest.mark.programs(*PROGRAMS, "git", "sshd"),
]

STAGING = "staging.example.com"
FIRST, FIXED = "Welcome to the shop", "Welcome to the new shop"
DOCKERFILE = """FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "/bin"]
COPY index.html /www/
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
"""


class Forge:
    """Stands in for GitHub: has the repository, and runs the guide's job for each pushed ref, without Docker."""

    def __init__(self, reader: Reader, issuer: SigningIssuer) -> None:
        self.jobs: list[tuple[str, int, str]] = []
        """The ref, the exit code and the output of each."""
        self._reader, self._issuer, self._folder = reader, issuer, reader.laptop.folder
        self._commits: dict[str, str] = {}
        self._repository = self._folder / "forge.git"
        git(self._folder, "init", "--bare", "--initial-branch=main", str(self._repository))
        git(reader.shop, "init", "--initial-branch=main")
        git(reader.shop, "remote", "add", "origin", str(self._repository))
        for setting in ({"user.name": "Ana", "user.email": "ana@example.test", "push.default": "current"}).items():
            git(reader.shop, "config", *setting)

    def run_jobs(self) -> None:
        for line in git(self._repository, "for-each-ref", "--format=%(refname) %(objectname)").splitlines():
            ref, commit = line.split()
            if self._commits.get(ref) != commit:
                self._commits[ref] = commit
                self._run_job(ref)

    def _run_job(self, ref: str) -> None:
        name, ref_type = ref.rpartition("/")[2], "tag" if ref.startswith("refs/tags/") else "branch"
        home = self._folder / f"job-{len(self.jobs)}"
        git(self._folder, "clone", "--depth=1", f"--branch={name}", f"file://{self._repository}", f"{home}/checkout")
        link = self._reader.do("pyswarm gateway inspect --format '{{.Link}}'").strip()
        token = self._issuer.token(f"https://{GATEWAY}:2376", repository_id="42", ref=ref, ref_type=ref_type)
        environment = {"PATH": f"{Path(PYSWARM).parent}:/usr/bin:/bin", "HOME": str(home), "CI": "true"}
        environment |= {"CLUSTER": link, "PYSWARM_ID_TOKEN": token, "GITHUB_REF_NAME": name}
        environment["DOCKER_HOST"] = f"unix://{home}/no-engine"
        command = [*SHELL, f"exec 2>&1\n{script_of('GitHub', ref_type)}"]
        done = subprocess.run(command, cwd=home / "checkout", env=environment, stdout=subprocess.PIPE, text=True)
        print(f"# the job for {name}\n{done.stdout}")
        self.jobs.append((name, done.returncode, done.stdout))


@contextmanager
def issuer_on(cluster: Cluster) -> Iterator[SigningIssuer]:
    """Run an issuer on the manager's loopback address, where it needs no certificate."""
    started: list[SigningIssuer] = []
    ended = Event()

    async def serve() -> None:
        async with signing_issuer() as issuer:
            started.append(issuer)
            await asyncio.to_thread(ended.wait)

    with thread_in(f"/proc/{cluster.host('m1').pid}/ns/net") as thread:
        thread.submit(asyncio.run, serve())
        try:
            wait_for("the issuer listens", lambda: started)
            yield started[0]
        finally:
            ended.set()


def then_jobs(run: Callable[[str], subprocess.CompletedProcess[bytes]], forge: Forge):
    def run_with_jobs(commands: str) -> subprocess.CompletedProcess[bytes]:
        done = run(commands)
        if "git push" in commands:
            forge.run_jobs()
        return done

    return run_with_jobs


def test_no_visitor_sees_a_wrong_page_between_a_push_and_production(tmp_path: Path) -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(new_hosts(1, 0))
        cluster.form()
        address = cluster.host("m1").address
        pebble, issuer = stack.enter_context(run_pebble(MACHINE)), stack.enter_context(issuer_on(cluster))
        reader = stack.enter_context(reader_of(cluster, pebble, tmp_path, STAGING))
        pebble.point(STAGING, address)
        cluster.pyswarm("m1", "router", "update", "--acme-accept-terms", *pebble.flags)
        reader.replacements["https://token.actions.githubusercontent.com"] = issuer.url
        reader.replacements["gateway enable"] = "gateway enable --no-terminal"
        (reader.shop / "Dockerfile").write_text(DOCKERFILE)
        forge = Forge(reader, issuer)
        reader.run = then_jobs(reader.run, forge)
        visitors: list[Requests] = []

        def visit() -> None:
            visitors.extend(stack.enter_context(steady_requests(address, host=host)) for host in (STAGING, DOMAIN))
            for requests in visitors:
                requests.wait_for(FIRST)

        reader.follow("ci", {"When a push is broken": visit})

        assert [(name, code) for name, code, _ in forge.jobs] == [
            *(("main", 0), ("v1", 0)),
            *(("main", 1), ("v2", 2)),
            *(("main", 0), ("v3", 0)),
        ]
        pushed, promoted, broken = (output for _, _, output in forge.jobs[:3])
        assert ("on m1" in pushed, "Building" in promoted, "smoke test failed" in broken) == (True, False, True)
        for requests in visitors:
            requests.wait_for(FIXED)
            assert (requests.failures, set(requests.bodies)) == ([], {FIRST, FIXED})
        digests = {
            cluster.pyswarm(
                "m1", "service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", name
            ).partition("@")[2]
            for name in ("shop_web", "shop-staging_web")
        }
        assert len(digests) == 1
