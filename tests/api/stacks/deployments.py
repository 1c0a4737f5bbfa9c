"""Deploy the same compose files with `docker stack deploy` and `pyswarm stack deploy`, each to its own cluster."""

import re
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import aiohttp

from core.model import NodeDescription
from pyswarm.client.compose.document import Items, Table, parse
from pyswarm.client.inputs.files import read_text
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.servers.api_server import serve

Json = Any

DEPLOY = ("stack", "deploy", "--resolve-image=never")
_MISSING_FILE = re.compile(r"(?:open|stat|env file|read) (/\S+?)(?: not found)?: (?:no such file|stat )", re.IGNORECASE)
_MISSING_OBJECT = re.compile(
    r'(?P<kind>network|secret|config) "?(?P<a>[^ "]+)"? is declared as external'
    r"|(?P<other>secret|config) not found: (?P<b>\S+)"
)
_PATH_KEYS = ("env_file", "file", "include", "path")
_ABSOLUTE_PATH = re.compile(rb"""^(\s*(?:file|env_file):\s*["']?)[/~]+""", re.MULTILINE)
_REQUIRED_VARIABLE = re.compile(r"(?<!\$)\$\{(\w+):?\?")
_VARIABLE = re.compile(r"(?<!\$)\$\{?([A-Za-z_]\w*)")


def copy_files(source: Path, target: Path) -> None:
    """Copy a folder with compose files, so that commands read no file outside `target`.

    In the copies, absolute paths of secrets, configs and env files become relative.
    """
    shutil.copytree(source, target, copy_function=shutil.copyfile)
    for folder in (target, *filter(Path.is_dir, target.rglob("*"))):
        folder.chmod(0o755)
    for path in (path for path in target.iterdir() if path.suffix in (".yml", ".yaml")):
        path.write_bytes(_ABSOLUTE_PATH.sub(rb"\1./", path.read_bytes()))


def outside_paths(document: Any, key: str = "") -> list[str]:
    """Return the paths in a compose file that may lead out of its folder."""
    if isinstance(document, Table):
        return [path for name, value in document.items() for path in outside_paths(value, name)]
    if isinstance(document, Items):
        return [path for value in document for path in outside_paths(value, key)]
    is_path = key in _PATH_KEYS and isinstance(document, str)
    return [document] if is_path and (document.startswith(("/", "~", "$")) or ".." in document) else []


def _value(variable: str, number: int) -> str:
    """Return a value for a variable: an address, a size, or a number that no other variable has."""
    if variable.startswith("HOST_"):
        return f"{variable.lower()}:192.0.2.{number}"
    return "64m" if "MEMORY" in variable else str(number)


def _create_file(path: Path, folder: Path) -> bool:
    """Create the file unless it exists or is outside `folder`, and return whether it was created."""
    if path.exists() or not path.is_relative_to(folder):
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("KEY=value\n")
    return True


class Deployments:
    """Two clusters with one node each. `docker` deploys to the first cluster, and `pyswarm` to the second cluster."""

    def __init__(
        self,
        docker: DockerCli,
        pyswarm: PyswarmCli,
        clients: Sequence[aiohttp.ClientSession],
        clusters: Sequence[MemoryCluster],
    ) -> None:
        self._docker = docker
        self._pyswarm = pyswarm
        self._clients = clients
        self.clusters = clusters

    async def deploy(self, paths: Sequence[Path]) -> tuple[Result, Result]:
        """Deploy the files with both commands, and return their results.

        If files, networks, secrets or configs are missing, create them with sample content. Create files only below
        `paths[0].parent.parent`. At first, set only the variables that the files require, as in `${NAME:?}`. If
        Docker's command fails, set all variables.
        """
        required: dict[str, str] = {}
        variables: dict[str, str] = {}
        for path in paths:
            text = read_text(path)
            found = outside_paths(parse(text, path.name))
            assert not found, f"{path.name} names files outside its folder: {found}"
            variables |= {name: _value(name, number) for number, name in enumerate(_VARIABLE.findall(text), 1)}
            required |= {name: variables[name] for name in _REQUIRED_VARIABLE.findall(text)}
        arguments = [*DEPLOY, *(f"--compose-file={path}" for path in paths), "s"]
        folder = paths[0].parent.parent
        for environment in (required, variables):
            self._docker.environment |= environment
            while (theirs := await self._docker.run(*arguments)).exit and await self._provide(theirs.stderr, folder):
                pass
            if theirs.exit == 0:
                break
        while (ours := await self._pyswarm.run(*arguments, environment=environment or None)).exit and theirs.exit:
            if not await self._provide(ours.stderr, folder):
                break
        return theirs, ours

    async def _provide(self, error: str, folder: Path) -> bool:
        """Create the file or object that `error` reports as missing, and return whether it was created."""
        if match := _MISSING_OBJECT.search(error):
            kind, name = match["kind"] or match["other"], match["a"] or match["b"]
            body = {"Name": name, "Driver": "overlay"} if kind == "network" else {"Name": name, "Data": "eA=="}
            for client in self._clients:
                async with client.post(f"http://host/{kind}s/create", json=body) as response:
                    assert response.status == 201, await response.text()
            return True
        if match := _MISSING_FILE.search(error):
            return _create_file(Path(match[1]), folder)
        return False

    async def objects(self) -> tuple[Json, Json]:
        """Return the services, networks, secrets and configs of each cluster, by kind and name."""
        pairs = zip(self._clients, self.clusters, strict=True)
        theirs, ours = [await _objects(client, cluster) for client, cluster in pairs]
        return theirs, ours


async def _support_encryption(cluster: MemoryCluster) -> None:
    (node,) = cluster.nodes.values()
    description = replace(node.description or NodeDescription(), network_features=("overlay", "wireguard"))
    await cluster.write(lambda tx: tx.update(replace(node, description=description)))


async def _objects(client: aiohttp.ClientSession, cluster: MemoryCluster) -> Json:
    # Networks are read from the store, because the API adds the subnets that the cluster has chosen.
    networks = list(cluster.store.networks())
    names = {network.id: network.spec.name for network in networks}
    found: Json = {"networks": {network.spec.name: asdict(network.spec) for network in networks}}
    for collection in ("secrets", "configs", "services"):
        async with client.get(f"http://host/{collection}", params={"insertDefaults": "false"}) as response:
            items = await response.json()
        names |= {item["ID"]: item["Spec"]["Name"] for item in items}
        found[collection] = {item["Spec"]["Name"]: _with_names(item["Spec"], names) for item in items}
    return found


def _with_names(value: Json, names: dict[str, str]) -> Json:
    """Return the value with names in place of IDs, because IDs differ between clusters."""
    if isinstance(value, dict):
        return {key: _with_names(item, names) for key, item in value.items()}
    if isinstance(value, list):
        return [_with_names(item, names) for item in value]
    return names.get(value, value) if isinstance(value, str) else value


@asynccontextmanager
async def two_clusters(folder: Path) -> AsyncIterator[Deployments]:
    """Run two clusters of one node each. The sockets are in `folder`."""
    async with AsyncExitStack() as stack:
        engine = await stack.enter_async_context(FakeEngine(folder / "engine.sock").serving())
        engine.responses = {
            "/networks": [{"Name": name, "Id": name * 16, "Scope": "local"} for name in ("host", "none")]
        }
        clients, clusters = [], []
        for name in ("docker", "pyswarm"):
            node = FakeNode()
            node.engine_url = engine.url
            await node.init(InitRequest())
            assert node.cluster is not None
            await _support_encryption(node.cluster)
            clusters.append(node.cluster)
            clients.append(await stack.enter_async_context(serve(node, folder / f"{name}.sock")))
        docker, pyswarm = DockerCli(folder / "docker.sock", folder), PyswarmCli(folder / "pyswarm.sock")
        yield Deployments(docker, pyswarm, clients, clusters)
