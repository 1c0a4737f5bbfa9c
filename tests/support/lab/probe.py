"""Prints in one line why this machine cannot run the lab's hosts, or nothing if it can. Needs root.

It starts no daemon, so that a fault of the daemon cannot pass for a limit of the machine.
"""

import subprocess
from contextlib import redirect_stdout
from io import StringIO

from pyswarm.tools.dev import LabError
from tests.support.lab.cluster import new_hosts


def find_obstacle() -> str:
    try:
        with redirect_stdout(StringIO()), new_hosts(managers=1, workers=0) as cluster:
            host = cluster.host("m1")
            host.run("ip", "link", "add", "probe", "type", "vxlan", "id", "1", "dstport", "4789")
            host.run("docker", "run", "--rm", "--pull=never", "busybox", "true")
    except (LabError, OSError, subprocess.SubprocessError) as error:
        reason = " ".join(str(error).split())
        return f"a host with a Docker Engine does not work here: {reason}"
    return ""


if __name__ == "__main__":
    print(find_obstacle())
