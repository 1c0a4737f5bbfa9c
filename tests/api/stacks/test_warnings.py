"""Commands for stacks warn only where the user must act, once, and say what to write."""

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli

pytestmark = pytest.mark.usefixtures("cluster")


@pytest.fixture
def plan(pyswarm: PyswarmCli):
    """Return a function that returns the lines which `stack plan` prints to standard error."""

    async def run(*services: str, rest: str = "") -> list[str]:
        text = "".join(f"\n  s{number}: {{image: x, {keys}}}" for number, keys in enumerate(services))
        done = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c-", "t", stdin=f"services:{text}\n{rest}")
        assert done.exit == 2, done.stderr
        return [line.removeprefix("standard input:") for line in done.stderr.splitlines()]

    return run


async def test_keys_that_need_no_action_print_nothing(plan):
    assert not await plan(
        "expose: [80], ports: [{target: 80, app_protocol: http}], attach: false, cpu_count: 2",
        "volumes: ['/etc/localtime:/etc/localtime:ro,cached'], extra_hosts: ['${HOST:-}']",
    )


async def test_equal_warnings_are_one_line(plan):
    variables, address, paths = await plan(
        "mac_address: a, volumes: ['/srv/none/a:/a'], command: [$ONE]",
        "mac_address: b, volumes: ['/srv/none/b:/b'], command: [$ONE, $TWO]",
    )
    assert variables.startswith("2: the variable ONE is not set, so it is empty; so are TWO (line 3): write `ONE=")
    assert address.startswith("2: services.s0.mac_address: ignored")
    assert address.endswith("remove the key (also in line 3)")
    assert paths.startswith("services t_s0, t_s1 mount /srv/none/a at /a, /srv/none/b at /b: a path on the nodes")


async def test_unnamed_volume_has_a_warning_whose_advice_ends_it(plan):
    assert await plan("volumes: [/var/state]") == [
        "2: services.s0.volumes[0]: the data in /var/state is lost with each task, because the volume has no name: "
        "write `s0-var-state:/var/state`, and `s0-var-state: {}` in the section `volumes`"
    ]
    assert not await plan("volumes: [s0-var-state:/var/state]", rest="volumes: {s0-var-state: {}}")
    assert not await plan("volumes: ['/var/log:/app', /app/vendor, /lib/node_modules]"), "folders of the image"
    assert not await plan("volumes: [/www], deploy: {replicas: 2}", "volumes_from: [s0]"), "each task has its own"


async def test_container_name_has_a_warning_only_beside_a_tool_on_the_socket(plan):
    assert not await plan("container_name: db")
    warning, _ = await plan("container_name: db", "container_name: tool, use_api_socket: true")
    assert warning.startswith("2: services.s0.container_name: tools on the Docker socket find no container")
    assert "label=com.docker.compose.service=" in warning


async def test_service_that_compose_would_run_once(plan):
    (warning,) = await plan("restart: always", "command: [touch, /a]")
    assert warning.startswith("3: services.s1: unlike with Compose, it starts again when its command ends")
    assert not await plan("restart: always", "restart: 'no'", "ports: [80]")
    assert not await plan(
        "restart: always, depends_on: {s1: {condition: service_completed_successfully}}", "command: a"
    )
    assert not await plan("restart: always", "environment: [POSTGRES_DB=shop]"), "the image's command is a server"


async def test_restart_of_an_existing_service_has_no_warning(pyswarm: PyswarmCli):
    text = "services: {web: {image: x, restart: always}, jobs: {image: x, command: [sidekiq]}}"
    for warns in (True, False):
        done = await pyswarm("stack", "deploy", "--detach", "--resolve-image=never", "-c-", "t", stdin=text)
        assert ("it starts again" in done.stderr) == warns


async def test_health_check_that_leaves_little_time_for_the_start(plan):
    check = "healthcheck: {test: 'true', interval: 4s%s}"
    (warning,) = await plan(check % "")
    assert "not healthy about 12s after its start: add a time for the start, like `start_period: 2m`" in warning
    assert not await plan(check % ", start_period: 2m", check % ", retries: 30")
    assert not await plan(check % "", "depends_on: {s0: {condition: service_healthy}}")


async def test_decimal_mode_and_size_without_a_unit_have_warnings_whose_advice_ends_them(plan):
    keys = "configs: [{source: c, mode: %s}], shm_size: %s, logging: {options: {max-size: '%s'}}, "
    keys += "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: %s, size: %s}}]"
    rest = "configs: {c: {content: x}}"
    lines = await plan(keys % ("440", "64", "10", "1777", "512"), rest=rest)
    assert [line.removeprefix("WARNING: service t_s0: ") for line in lines] == [
        "the mode 440 of the config t_c is decimal, and means 0670: write 0440",
        "the mode 1777 of the tmpfs /t is decimal, and means 03361: write 01777",
        "the size of the tmpfs /t is only 512 bytes: add a unit, such as 512m",
        "the size of /dev/shm is only 64 bytes: add a unit, such as 64m",
        "the log's max-size is only 10 bytes: add a unit, such as 10m",
    ]
    assert not await plan(keys % ("0440", "64m", "10m", "01777", "512m"), rest=rest)
    usual = ("0400", "0444", "0600", "0640", "0644", "0660", "0666", "0700", "0710", "0711", "0755", "0770", "0777")
    assert not await plan(*(f"configs: [{{source: c, mode: {mode}}}]" for mode in usual), rest=rest)


async def test_service_create_warns_of_a_decimal_mode(pyswarm: PyswarmCli):
    await pyswarm("secret", "create", "s", "-", stdin="x")
    created = await pyswarm("service", "create", "-d", "--no-resolve-image", "--secret=source=s,mode=400", "x")
    assert created.stderr.count("the mode 400 of the secret s is decimal") == 1
