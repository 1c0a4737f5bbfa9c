"""A user who follows docs/guides on a laptop, in a copy of the folder of the shop."""

import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

import yaml

from tests.support.lab.cluster import PYSWARM
from tests.support.manual import DOCS, SHELL, Step, read_steps
from tests.support.servers.pebble import Pebble
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

DOMAIN, GATEWAY = "shop.example.com", "ops.example.com"
_SHOP = Path(__file__).parents[1] / "e2e/examples/shop"

Events = Mapping[str, Callable[[], object]]
"""What happens before the sections with these headings."""


class Reader:
    """`addresses` are those of the servers; the first three get the domains. `timeout` limits each wait, in seconds."""

    def __init__(self, laptop: Laptop, pebble: Pebble, addresses: Sequence[str], timeout: float = 600) -> None:
        self.shop = Path(shutil.copytree(_SHOP, laptop.folder / "shop"))
        shutil.copy("/bin/busybox", self.shop)
        self.replacements = {f"192.0.2.{number}": address for number, address in enumerate(addresses, 1)}
        """Texts of the pages, and what the reader types instead."""
        self.replacements["--acme-accept-terms"] = " ".join(("--acme-accept-terms", *pebble.flags))
        self.laptop = laptop
        self._timeout = timeout
        path = f"{Path(PYSWARM).parent}:{laptop.environment['PATH']}"
        self._environment = laptop.environment | {"PATH": path, "DOCKER_HOST": f"unix://{laptop.folder}/no-engine"}
        for name in (DOMAIN, GATEWAY):
            pebble.point(name, *addresses[:3])
        names = (f"resolve {name}:{addresses[0]}\n" for name in (f"{DOMAIN}:443", f"{GATEWAY}:2376"))
        (laptop.folder / ".curlrc").write_text(f"cacert {pebble.root}\n" + "".join(names))

    def follow(self, guide: str, events: Events, sections: tuple[str, ...] = ("",)) -> None:
        """Take the steps of the sections whose headings begin with one of `sections`."""
        page = (DOCS / "guides" / f"{guide}.md").read_text()
        for shown, real in self.replacements.items():
            page = page.replace(shown, real)
        pending = dict(events)
        for step in (step for step in read_steps(page) if step.section.startswith(sections)):
            pending.pop(step.section, lambda: None)()
            if step.language == "sh":
                step.check(partial(self.run, step.text))
            else:
                self._write(step)
        assert not pending, "these sections are gone"

    def run(self, commands: str) -> subprocess.CompletedProcess[bytes]:
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run(
            [*SHELL, commands], cwd=self.shop, env=self._environment, timeout=self._timeout, **streams
        )

    def do(self, commands: str, exit_code: int = 0) -> str:
        """Run the commands, check their exit code, and return their output and errors."""
        done = self.run(commands)
        output = done.stdout.decode()
        print(f"$ {commands}\n{output}")
        assert done.returncode == exit_code, output
        return output

    def repeat(self, commands: str) -> None:
        """Run the commands until they succeed."""
        wait_for(commands, lambda: self.run(commands).returncode == 0, self._timeout)

    def sql(self, statement: str) -> str:
        return self.do(f"pyswarm exec shop_web ./sql '{statement}'").strip()

    def _write(self, step: Step) -> None:
        file, text = self.shop / step.comment.removeprefix("add to "), step.text
        if step.comment.startswith("add to "):
            text = yaml.safe_dump(_merged(yaml.safe_load(file.read_text()), yaml.safe_load(text)))
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)


def _merged(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: _merged(old.get(key), value) for key, value in new.items()}
    return new
