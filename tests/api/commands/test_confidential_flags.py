"""The error of a flag does not repeat a value that may have a password."""

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("flag", "value", "reason"),
    [
        ("--mount", "dst=/a,volume-opt=o=username=a,password=zq7", "in double quotes"),
        ("--mount", "dst=/a,volume-opt=o=password=a,zq7", "in double quotes"),
        ("--mount", 'dst=/a,"volume-opt=o=password=zq7', "invalid fields"),
        ("--mount", "src=a,volume-opt=o=password=zq7", "target is required"),
        ("--network", "driver-opt=key=zq7", "name"),
        ("--env", "=zq7", "KEY=VALUE"),
        ("--label", "=zq7", "name"),
        ("--log-opt", "=zq7", "name"),
        ("--entrypoint", "login 'zq7", "quot"),
        ("--post-start", "login 'zq7", "quot"),
    ],
)
async def test_error_names_the_flag_and_the_reason(pyswarm: PyswarmCli, flag: str, value: str, reason: str):
    refused = await pyswarm.run("service", "create", "--detach", "--no-resolve-image", flag, value, "busybox")
    assert "zq7" not in refused.stderr
    assert (flag in refused.stderr, reason in refused.stderr) == (True, True), refused.stderr
