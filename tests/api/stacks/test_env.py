"""A stack's stored variables take the place of `.env`, and a deployment keeps production's settings."""

import asyncio
import json
import re
from io import BytesIO
from pathlib import Path

import pytest

from core.docker.images import BUILD_INPUTS
from core.model import Environment, NodeDescription, Release, Task
from core.settings.task_template import expand
from manager.state.backup import read_copy, write_copy
from pyswarm.client.compose.builds import build_of
from pyswarm.client.compose.load import load
from pyswarm.client.images.inputs import Inputs
from tests.support.data import pushes

FLAGS = ("--resolve-image=never", "--detach")
PRODUCTION = ("-c", "compose.yaml", "-c", "prod.yaml", "--env-file", "prod.env")
LAPTOP = ("-c", "compose.yaml", "-c", "compose.override.yaml", "--env-file", ".env")
FILES = {
    "compose.yaml": """
services:
  web: {image: web, environment: {KEY: "${KEY:-}"}, secrets: [key]}
  db: {image: db}
  worker: {image: web, profiles: [jobs], env_file: .env}
secrets: {key: {environment: TOKEN}}
""",
    "compose.override.yaml": "services: {db: {ports: ['5432:5432']}}",
    "prod.yaml": "services: {web: {deploy: {replicas: 2}}}",
    "prod.env": "KEY='s3cret $1'\nTOKEN=s3cret-token\n",
    ".env": "TOKEN=laptop\nDEBUG=1\n",
}


@pytest.fixture(autouse=True)
def project(cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "shop"
    (folder / "src").mkdir(parents=True)
    for name, text in FILES.items():
        (folder / name).write_text(text)
    monkeypatch.chdir(folder)
    return folder


def spec_of(cluster, key: str):
    return cluster.store.service_by_name(f"shop_{key}").spec


def stored(cluster) -> dict[str, str]:
    return dict(cluster.store.named(Environment, "shop").variables)


@pytest.mark.parametrize("text", ["x{{.Node.Hostname}}y", "{{.Node.ID s3cret}}", "{{{ s3cret"])
async def test_stored_value_stays_text_beside_a_template_of_the_file(pyswarm, cluster, project, text: str) -> None:
    environment = ["B=${A}", "C={{.Node.Hostname}}-${A}", "D={{.Node.Hostname}}"]
    web = {"image": "web", "env_file": ".env", "environment": environment}
    (project / "own.yaml").write_text(json.dumps({"services": {"web": web}}, indent=1))
    await pyswarm("env", "set", f"A={text}")
    await pyswarm("deploy", "-c", "own.yaml", *FLAGS)
    task = expand(Task(spec=spec_of(cluster, "web").task), NodeDescription("w1"))
    assert task.spec.container.env == (f"A={text}", f"B={text}", f"C=w1-{text}", "D=w1")


async def test_laptop_and_fresh_clone_both_deploy_production(pyswarm, cluster, project, monkeypatch) -> None:
    imported = await pyswarm("env", "import", "prod.env")
    assert "next `pyswarm deploy`" in imported.stdout
    assert "your .env also has DEBUG" in imported.stderr
    await pyswarm("env", "set", "COMPOSE_FILE=compose.yaml:prod.yaml", "COMPOSE_PROFILES=jobs")
    await pyswarm("deploy", *FLAGS)
    assert (spec_of(cluster, "web").replicas, spec_of(cluster, "web").task.container.env) == (2, ("KEY=s3cret $1",))
    assert dict(text.split("=") for text in spec_of(cluster, "worker").task.container.env) == stored(cluster)
    assert cluster.store.secret_by_name("shop_key").spec.data == b"s3cret-token"
    (project / ".env").unlink()
    monkeypatch.chdir(project / "src")
    planned = await pyswarm("stack", "plan", *FLAGS)
    assert (planned.lines, "WARNING" in planned.stderr) == (["No changes."], False)


async def test_only_export_shows_values(pyswarm) -> None:
    results = [await pyswarm("env", "import", "prod.env"), await pyswarm("deploy", *FLAGS)]
    results.append(await pyswarm("env", "set", "KEY", stdin="new s3cret\r\n"))
    for command in (("env", "ls"), ("stack", "plan", *FLAGS), ("env", "import", "prod.env")):
        results.append(await pyswarm.run(*command))
        assert "KEY" in results[-1].stdout + results[-1].stderr
    results.append(await pyswarm.run("env", "set", "KEY", "s3cret"))
    assert [result for result in results if "s3cret" in result.stdout + result.stderr] == []
    assert (await pyswarm("env", "export")).lines == ["KEY='new s3cret'", "TOKEN=s3cret-token"]


async def test_shell_and_env_file_win_and_are_named(pyswarm, cluster) -> None:
    await pyswarm("env", "import", "prod.env")
    done = await pyswarm.run("deploy", *FLAGS, "--env-file=.env", environment={"KEY": "mine"})
    assert "your shell overrides the stored KEY" in done.stderr
    assert "--env-file overrides the stored TOKEN" in done.stderr
    assert spec_of(cluster, "web").task.container.env == ("KEY=mine",)
    assert cluster.store.secret_by_name("shop_key").spec.data == b"laptop"


async def test_changes_of_several_people_are_all_kept(pyswarm, cluster) -> None:
    await asyncio.gather(*(pyswarm("env", "set", f"{name}=1") for name in "ABCD"))
    edited = (await pyswarm("env", "export")).stdout + "E=1\n"
    await pyswarm("env", "set", "A=2")
    refused = await pyswarm.run("env", "import", "-", stdin=edited)
    assert (refused.exit, "other values for A:" in refused.stderr) == (1, True)
    assert stored(cluster) == {"A": "2", "B": "1", "C": "1", "D": "1"}
    await pyswarm("env", "import", "--overwrite", "-", stdin=edited)
    assert stored(cluster) == dict.fromkeys("ABCDE", "1")


@pytest.mark.parametrize(
    ("encoding", "line_end"), [("utf-8", "\r\n"), ("utf-8-sig", "\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]
)
async def test_import_reads_files_as_editors_save_them(pyswarm, cluster, project, encoding, line_end) -> None:
    text = '# a comment\nexport A = ä \n\nB="one\ntwo"\nC=${A}x # more'
    (project / "file").write_bytes(text.replace("\n", line_end).encode(encoding))
    assert "the variables in C were replaced now" in (await pyswarm("env", "import", "file")).stderr
    assert stored(cluster) == {"A": "ä", "B": "one\ntwo", "C": "äx"}


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("A=1\nB='s3cret", "standard input:2: a closing quote"),
        ("A=1\nB=-----BEGIN KEY-----\ns3cret=\n-----END KEY-----", "standard input:4: invalid variable name"),
        ('A=1\nB="s3cret\\0000"', "B has a null character"),
        ("A=1\nB=" + "s3cret" * 90_000, "in total"),
        ("A=1\nB=-----BEGIN KEY-----\ns3cret==", "standard input:2: B: the key has no end"),
        ("A=1\nB=pa$s3cret", "standard input:2: B: the value uses a variable"),
        ("A=1\ns3cret", "standard input:2: the value is missing"),
        ("# nothing", "has no variables"),
    ],
    ids=["quote", "several lines", "null", "size", "cut key", "dollar", "no value", "empty"],
)
async def test_bad_file_changes_nothing(pyswarm, cluster, text: str, error: str) -> None:
    refused = await pyswarm.run("env", "import", "-", stdin=text)
    assert (refused.exit, error in refused.stderr, "s3cret" in refused.stderr) == (1, True, False), refused.stderr
    assert not list(cluster.store.all(Environment))


async def test_variables_are_in_backups_and_outlive_the_stack(pyswarm, cluster) -> None:
    await pyswarm("env", "import", "prod.env")
    await pyswarm("deploy", *FLAGS)
    assert "pyswarm env unset --all --stack shop" in (await pyswarm("stack", "rm", "shop")).stderr
    backup = read_copy(BytesIO(b"".join(write_copy(cluster.store, "a long passphrase"))), "a long passphrase")
    assert backup.named(Environment, "shop").variables["TOKEN"] == "s3cret-token"
    assert (await pyswarm.run("env", "unset", "KEY", "TOKN")).exit == 1
    assert "KEY" in stored(cluster)
    await pyswarm("env", "unset", "--all", "--stack", "shop")
    assert not list(cluster.store.all(Environment))


async def test_other_named_files_are_deployed_with_a_warning(pyswarm, cluster) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION)
    assert "WARNING" not in (await pyswarm("stack", "plan", *FLAGS, *PRODUCTION)).stderr
    for command in ("plan", "deploy"):
        warnings = (await pyswarm.run("stack", command, *FLAGS, *LAPTOP, "--profile=jobs")).stderr
        assert "compose.yaml, compose.override.yaml instead of compose.yaml, prod.yaml" in warnings
        assert "jobs instead of none" in warnings
        assert ".env instead of prod.env" in warnings
        assert "empties KEY in shop_web" in warnings
    first = json.loads((await pyswarm("stack", "releases", "--format=json")).lines[1])
    assert first["Inputs"] == "files: compose.yaml, prod.yaml; profiles: none; variables: prod.env"


async def test_commands_without_flags_take_what_the_last_release_named(pyswarm, cluster, project, monkeypatch) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION, "--profile=jobs")
    deployed = [spec_of(cluster, key) for key in ("web", "db", "worker")]
    for folder in (project, project / "src"):
        monkeypatch.chdir(folder)
        assert (await pyswarm("plan", *FLAGS, "--prune")).lines == ["No changes."]
        assert "replicas: 2" in (await pyswarm("stack", "config", "--stack=shop")).stdout
        errors = (await pyswarm("deploy", *FLAGS, "--prune")).stderr
        assert "following release 1: files: compose.yaml, prod.yaml; profiles: jobs; variables: prod.env" in errors
        assert "WARNING" not in errors
    async with pyswarm.on_a_terminal("deploy", *FLAGS, "--prune") as terminal:
        assert await terminal.ended() == 0
    assert [spec_of(cluster, key) for key in ("web", "db", "worker")] == deployed


async def test_named_files_outlast_a_restart_and_the_stack_until_others_are_named(pyswarm, cluster) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION)
    for command in (("restart", "db"), ("stack", "rm", "shop")):
        await pyswarm(*command)
        await pyswarm("deploy", *FLAGS)
        assert spec_of(cluster, "web").replicas == 2
    await pyswarm("deploy", *FLAGS, *LAPTOP)
    assert (await pyswarm("plan", *FLAGS)).lines == ["No changes."]


@pytest.mark.parametrize(
    ("flags", "variables", "inputs"),
    [
        (["--profile="], {}, "compose.yaml, prod.yaml; profiles: none; variables: prod.env"),
        ([], {"COMPOSE_PROFILES": "other"}, "compose.yaml, prod.yaml; profiles: other; variables: prod.env"),
        (["--env-file=.env"], {}, "compose.yaml, prod.yaml; profiles: jobs; variables: .env"),
        ([], {"COMPOSE_ENV_FILES": ".env"}, "compose.yaml, prod.yaml; profiles: jobs; variables: .env"),
        (["--env-file=.env"], {"COMPOSE_FILE": "compose.yaml"}, "compose.yaml; profiles: none; variables: .env"),
    ],
)
async def test_flags_and_the_shell_replace_what_the_last_release_named(pyswarm, project, flags, variables, inputs):
    await pyswarm("deploy", *FLAGS, *PRODUCTION, "--profile=jobs")
    (project / "compose.yaml").write_text(FILES["compose.yaml"].replace("image: db", "image: new"))
    assert (await pyswarm.run("deploy", *FLAGS, *flags, environment=variables)).exit == 0
    newest = json.loads((await pyswarm("stack", "releases", "--format=json")).lines[0])
    assert newest["Inputs"] == f"files: {inputs}"


async def test_laptops_dot_env_does_not_choose_the_files_or_profiles_after_they_were_named(pyswarm, project) -> None:
    await pyswarm("deploy", *FLAGS, "-c", "compose.yaml", "-c", "prod.yaml")
    (project / ".env").write_text(FILES[".env"] + "COMPOSE_FILE=compose.yaml\nCOMPOSE_PROFILES=jobs\n")
    assert (await pyswarm("plan", *FLAGS)).lines == ["No changes."]


@pytest.mark.parametrize(
    ("flags", "removed"),
    [
        (PRODUCTION, "prod.yaml"),
        (PRODUCTION, "prod.env"),
        (PRODUCTION[:4], ".env"),
        (("-c", "compose.yaml", "--env-file", "../.env"), ""),
        (("-c", "compose.yaml", "-c", "../prod.yaml"), ""),
        (("-c", "-"), ""),
    ],
)
async def test_deployment_is_refused_if_the_project_lacks_a_named_file(pyswarm, cluster, project, flags, removed):
    (project.parent / ".env").write_text(FILES["prod.env"])
    (project.parent / "prod.yaml").write_text(FILES["prod.yaml"])
    await pyswarm("stack", "deploy", *FLAGS, *flags, "shop", stdin=FILES["compose.yaml"])
    deployed = spec_of(cluster, "web")
    if removed:
        (project / removed).unlink()
    refused = await pyswarm.run("deploy", *FLAGS)
    assert (refused.exit, "name the files with -c" in refused.stderr) == (1, True), refused.stderr
    assert spec_of(cluster, "web") == deployed


async def test_deployment_is_refused_if_the_named_files_were_read_without_a_dot_env(pyswarm) -> None:
    variables = {"COMPOSE_DISABLE_ENV_FILE": "1", "TOKEN": "of the pipeline"}
    for flags in (PRODUCTION[:4], ()):
        assert (await pyswarm.run("deploy", *FLAGS, *flags, environment=variables)).exit == 0
    refused = await pyswarm.run("deploy", *FLAGS)
    assert (refused.exit, "name the files with -c" in refused.stderr) == (1, True), refused.stderr


async def test_named_files_do_not_replace_the_named_env_file_with_dot_env(pyswarm, cluster) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION)
    refused = await pyswarm.run("deploy", *FLAGS, *PRODUCTION[:4])
    assert (refused.exit, "has read prod.env, which this command does not name" in refused.stderr) == (1, True)
    assert cluster.store.secret_by_name("shop_key").spec.data == b"s3cret-token"
    assert (
        await pyswarm.run("deploy", *FLAGS, *PRODUCTION[:4], "--env-file=/dev/null", environment={"TOKEN": "t"})
    ).exit == 0


@pytest.mark.parametrize("had_override", [False, True])
async def test_override_file_does_not_come_or_go_unless_the_files_are_named(pyswarm, cluster, project, had_override):
    override, hidden = project / "compose.override.yaml", project / "hidden"
    if not had_override:
        override.rename(hidden)
    await pyswarm("deploy", *FLAGS)
    deployed = spec_of(cluster, "db")
    override.rename(hidden) if had_override else hidden.rename(override)
    refused = await pyswarm.run("deploy", *FLAGS)
    assert (refused.exit, "name the files with -c" in refused.stderr, spec_of(cluster, "db")) == (1, True, deployed)
    await pyswarm("deploy", *FLAGS, *(LAPTOP[:2] if had_override else LAPTOP))
    assert spec_of(cluster, "db") != deployed


async def test_release_cannot_choose_a_file_outside_the_project(pyswarm, project) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION)
    (project / "prod.env").rename(project.parent / "private.env")
    (project / "prod.env").symlink_to(project.parent / "private.env")
    refused = await pyswarm.run("deploy", *FLAGS)
    assert (refused.exit, "name the files with -c" in refused.stderr) == (1, True), refused.stderr


async def test_stored_variables_replace_the_env_file_that_was_named(pyswarm, project) -> None:
    await pyswarm("deploy", *FLAGS, *PRODUCTION)
    await pyswarm("env", "import", "prod.env")
    (project / "prod.env").unlink()
    assert (await pyswarm("plan", *FLAGS)).lines == ["No changes."]
    await pyswarm("env", "set", "COMPOSE_FILE=compose.yaml")
    assert "Replicas: 2 -> 1" in (await pyswarm.run("plan", *FLAGS)).stdout


@pytest.mark.parametrize(
    ("keys", "value"),
    [
        ("environment: {PASSWORD: '${VALUE}'}", "s3cret"),
        ("environment: ['URL=postgres://shop:${VALUE}@db']", "s3cret"),
        ("environment: [VALUE]", "s3cret"),
        ("command: serve --password=${VALUE}", "s3cret"),
        ("entrypoint:\n      - serve\n      - $VALUE", "s3cret"),
        ("healthcheck:\n      test: check $VALUE", "s3cret"),
        ("labels: [users=$VALUE]", "s3cret"),
        ("deploy:\n      labels:\n        auth.users: $VALUE", "s3cret"),
        ("user: $VALUE", "nobody"),
        ("volumes: ['/srv/${VALUE}:/data']", "shop"),
        ("ports: ['${VALUE}8080:80']", "127.0.0.1:"),
    ],
)
async def test_unset_variable_cannot_empty_a_deployed_value(pyswarm, cluster, project, keys: str, value: str) -> None:
    (project / "compose.override.yaml").unlink()
    (project / "base.yaml").write_text(f"services:\n  base:\n    image: web\n    {keys}\n")
    (project / "compose.yaml").write_text("services: {web: {extends: {file: base.yaml, service: base}}}")
    (project / ".env").write_text(f"VALUE={value}\n")
    await pyswarm("deploy", *FLAGS)
    deployed = spec_of(cluster, "web")
    for command, text in (("plan", ""), ("deploy", ""), ("deploy", "VALUE=\n")):
        (project / ".env").write_text(text)
        refused = await pyswarm.run(command, *FLAGS)
        assert (refused.exit, "shop_web would lose" in refused.stderr) == (1, True), refused.stderr
        assert "s3cret" not in refused.stderr
    assert spec_of(cluster, "web") == deployed


@pytest.mark.parametrize(
    ("text", "allowed"),
    [
        (
            "services: {web: {image: web, env_file: .env}}",
            ("env_file: .env", "env_file: .env, environment: {VALUE: ''}"),
        ),
        ("services: {web: {image: web, configs: [c]}}\nconfigs: {c: {content: 'key=${VALUE}'}}", ("VALUE", "VALUE:-")),
    ],
)
async def test_empty_variable_cannot_empty_an_env_file_or_config(pyswarm, cluster, project, text, allowed) -> None:
    (project / "compose.override.yaml").unlink()
    (project / "compose.yaml").write_text(text)
    (project / ".env").write_text("VALUE=s3cret\n")
    await pyswarm("deploy", *FLAGS)
    deployed = spec_of(cluster, "web")
    (project / ".env").write_text("VALUE=\n")
    refused = await pyswarm.run("deploy", *FLAGS)
    assert (refused.exit, "would lose" in refused.stderr, spec_of(cluster, "web")) == (1, True, deployed)
    for _ in range(2):  # afterwards, nothing is left to lose
        (project / "compose.yaml").write_text(text.replace(*allowed) if spec_of(cluster, "web") == deployed else text)
        await pyswarm("deploy", *FLAGS)
        assert spec_of(cluster, "web") != deployed


@pytest.mark.parametrize(("image", "value"), [("${VALUE}app", "registry.example/"), ("app:1${VALUE}", "-alpine")])
async def test_unset_variable_cannot_change_an_image(pyswarm, project, image: str, value: str) -> None:
    (project / "compose.override.yaml").unlink()
    (project / "compose.yaml").write_text(json.dumps({"services": {"web": {"image": image}}}))
    for text, code in (("", 0), ("", 0), (f"VALUE={value}", 0), ("", 1)):
        (project / ".env").write_text(text)
        result = await pyswarm.run("deploy", *FLAGS)
        assert (result.exit, "shop_web would lose" in result.stderr) == (code, bool(code)), result.stderr


@pytest.mark.parametrize("args", [{"URL": "https://${VALUE}/api"}, ["URL=$VALUE"], ["VALUE"]])
async def test_unset_variable_cannot_empty_an_argument_of_the_deployed_build(pyswarm, session, project, args) -> None:
    def describe(arguments) -> None:
        build = {"context": "src", "dockerfile_inline": "FROM scratch", "args": arguments}
        (project / "compose.yaml").write_text(json.dumps({"services": {"web": {"image": "${NO}web", "build": build}}}))

    async def store_build(content: bytes, variables: dict[str, str]) -> None:
        stack = load([str(project / "compose.yaml")], variables)
        digest = Inputs(build_of(stack, "web"), "").digest
        await pushes.push(session, "shop/web", pushes.build_of(content), Labels={BUILD_INPUTS: digest})

    (project / "compose.override.yaml").unlink()
    describe(args)
    await store_build(b"without", {})
    await store_build(b"with", {"VALUE": "shop.example"})
    for text, code in (("", 0), ("", 0), ("VALUE=shop.example", 0), ("", 1), ("VALUE=", 1)):
        (project / ".env").write_text(text)
        result = await pyswarm.run("deploy", *FLAGS)
        assert (result.exit, "shop_web would lose" in result.stderr) == (code, bool(code)), result.stderr
    assert "shop_web would lose" in (await pyswarm.run("plan", *FLAGS)).stderr
    describe({"URL": "${VALUE:-}", "VALUE": ""})
    assert "+ build for shop_web" in (await pyswarm.run("plan", *FLAGS)).stdout


async def test_unset_variable_is_deployed_if_it_empties_nothing_or_has_a_default(pyswarm, cluster, project) -> None:
    (project / "compose.override.yaml").unlink()
    for environment, expected in [
        (["A=$NEVER", "B=1", "C=1"], ("A=", "B=1", "C=1")),
        (["A=$NEVER", "B=2", "C=1", "D=$NEW"], ("A=", "B=2", "C=1", "D=")),
        (["A=$NEVER", "B=${GONE:-}"], ("A=", "B=")),
    ]:
        (project / "compose.yaml").write_text(
            json.dumps({"services": {"web": {"image": "web", "environment": environment}}})
        )
        await pyswarm("deploy", *FLAGS)
        assert spec_of(cluster, "web").task.container.env == expected


async def test_commands_that_deploy_or_delete_name_one_of_several_clusters(pyswarm, tmp_path) -> None:
    assert "Cluster:" not in (await pyswarm("deploy", *FLAGS)).stderr
    for name in ("staging", "production"):
        await pyswarm("context", "create", name, pyswarm.host)
    assert not (await pyswarm("-c", "production", "stack", "ls")).stderr
    for command in (("deploy", *FLAGS), ("stack", "rm", "shop")):
        assert (await pyswarm("-c", "production", *command)).stderr.startswith("Cluster: production (unix://")


async def test_other_inputs_with_the_same_result_warn_only_until_the_whole_stack_is_deployed(pyswarm) -> None:
    deploy = ("deploy", "--resolve-image=never", "--release-policy=safe")
    await pyswarm(*deploy)
    await pyswarm("env", "import", ".env")
    errors = [(await pyswarm(*deploy, *names)).stderr for names in (["db"], [], [])]
    assert ["other variables" in text for text in errors] == [True, True, False]
    assert "using the stack's stored variables, not .env" in errors[-1]


async def test_commands_name_the_variables_that_differ_from_the_deployed_ones(pyswarm, cluster) -> None:
    async def undeployed(*command: str) -> str:
        result = await pyswarm.run(*command or ("env", "ls"))
        assert "s3cret" not in result.stdout + result.stderr
        return "".join(re.findall(r"not deployed yet: ([^.\n]+)", result.stderr))

    deploy = ("deploy", "--resolve-image=never", "--release-policy=safe")
    await pyswarm("update", "--release-history=5")
    await pyswarm(*deploy)
    await pyswarm("env", "set", "KEY=s3cret", "TOKEN=s3cret", "OLD=s3cret")
    assert [await undeployed(), await undeployed(*deploy), await undeployed()] == ["KEY, OLD, TOKEN"] * 2 + [""]
    await pyswarm("env", "set", "KEY=s3cret 2", "TOKEN=s3cret 2")
    await pyswarm("env", "set", "TOKEN=s3cret")
    await pyswarm("env", "unset", "OLD")
    assert await undeployed("plan", *FLAGS) == "KEY, OLD (removed)"
    for command in (("restart", "db"), (*deploy, "web")):
        await pyswarm(*command)
        assert await undeployed() == "KEY, OLD (removed)"
    await pyswarm(*deploy)
    assert await undeployed() == ""
    await pyswarm("rollback")
    assert await undeployed() == "KEY, OLD (removed)"
    assert (await pyswarm("env", "ls")).lines == ["KEY", "TOKEN"]


async def test_deployment_without_changes_ends_the_note_beside_a_service_that_has_left_the_files(pyswarm) -> None:
    await pyswarm("env", "import", "prod.env")
    deploy = ("deploy", "--resolve-image=never", "--release-policy=safe")
    await pyswarm(*deploy, "--profile=jobs")
    await pyswarm("env", "set", "UNUSED=1")
    assert "not deployed yet: UNUSED" in (await pyswarm(*deploy)).stderr
    assert not (await pyswarm("env", "ls")).stderr


async def test_api_shows_no_digest_of_a_value(pyswarm, cluster, session) -> None:
    await pyswarm("env", "import", "prod.env")
    await pyswarm("deploy", *FLAGS)
    (release,) = cluster.store.all(Release)
    async with session.get("http://host/pyswarm/stacks/shop/releases/1?specs=1") as response:
        assert response.status == 200
        assert release.options.inputs.variable_digests["TOKEN"] not in await response.text()
