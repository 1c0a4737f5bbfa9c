"""Installs pyswarm and its executor's programs on a host with apt and systemd. Each step can be repeated."""

from collections.abc import Callable
from pathlib import Path

from core.errors import InvalidArgument
from pyswarm.client.hosts.facts import Facts, system_packages
from pyswarm.client.hosts.shell import RootShell
from pyswarm.client.hosts.wheel import LOCK, own_wheel
from pyswarm.common.socket_path import SOCKET_GROUP

Report = Callable[[str], None]
"""Shows a line of progress."""

# A step writes to a file, because output to a lost connection would end dpkg halfway. The lock makes a repeated
# command wait for such a step.
_PREAMBLE = """
set -eu
umask 022
export DEBIAN_FRONTEND=noninteractive PATH="$PATH:/usr/sbin:/sbin"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
fail() { echo "$*" >&2; exit 1; }
step() { flock -o /run/lock/pyswarm-install "$@" </dev/null >log 2>&1 || { tail -n 14 log >&2; fail "$advice"; }; }
apt_install() { step apt-get -o DPkg::Lock::Timeout=300 install -qy --no-install-recommends "$@"; }
advice="apt has failed. Correct this on the host, and run the command again."
"""
_SYSTEM_PACKAGES = """
is_installed() { test "$(dpkg-query -Wf '${db:Status-Status}' "$1" 2>/dev/null)" = installed; }
missing=
for name; do is_installed "$name" || missing="$missing $name"; done
if test -n "$missing"; then
    apt-get update -q >log 2>&1 </dev/null || true # one broken source need not matter
    apt_install $missing
fi
for name in docker-cli docker-buildx; do # newer releases have split these from docker.io
    if is_installed docker.io && LC_ALL=C apt-cache policy $name | grep -q 'Candidate: [0-9]'; then
        is_installed $name || apt_install $name
    fi
done
"""
_PACKAGE = """
cat >pyswarm.deb
test "$(dpkg-deb -f pyswarm.deb Package)" = pyswarm || fail "the file of --package is not pyswarm's Debian package"
given=$(dpkg-deb -f pyswarm.deb Architecture) needed=$(dpkg --print-architecture)
test "$given" = "$needed" || fail "the package is for $given, but this host needs $needed: leave out --package"
apt_install ./pyswarm.deb
"""
# The Debian package replaces this layout (scripts/debian/preinst). The link comes last: it marks a whole installation.
_FILES = f"""
home=/opt/pyswarm
test -e $home/pyvenv.cfg || test -z "$(ls -A $home 2>/dev/null)" || fail "$home has other files: move them away"
cat >"$1"
advice="The installation has failed. The host needs PyPI for it; otherwise, give a Debian package with --package."
step /usr/bin/python3 -m zipfile -e "$1" files
step /usr/bin/python3 -m venv $home
step $home/bin/pip install --no-cache-dir --disable-pip-version-check -c files/*.dist-info/{LOCK} "./$1"
advice="The daemon cannot be set up. Correct this on the host, and run the command again."
step groupadd --force --system {SOCKET_GROUP}
cp files/pyswarm/daemon/pyswarm.service /etc/systemd/system/
step systemctl daemon-reload
step systemctl unmask pyswarm.service # the removal of the Debian package masks it
step systemctl enable pyswarm.service
ln -sf $home/bin/pyswarm /usr/local/bin/pyswarm
"""


def read_package(file: Path) -> bytes:
    """Return the content of a Debian package. Raises InvalidArgument."""
    try:
        with file.open("rb") as opened:
            if (start := opened.read(21)) == b"!<arch>\ndebian-binary":
                return start + opened.read()
    except OSError as error:
        raise InvalidArgument(f"cannot read {file}: {error.strerror}") from None
    raise InvalidArgument(f"{file} is not a Debian package: build one with scripts/package, or leave out --package")


def install(shell: RootShell, facts: Facts, package: bytes | None, executor: str | None, report: Report) -> None:
    """Install what the host lacks. Without `package`, a host that has no pyswarm gets this client's own files."""

    def run(script: str, *arguments: str, input: bytes = b"") -> None:
        shell.output("sh", "-c", _PREAMBLE + script, "install", *arguments, input=input)

    wheel = own_wheel() if package is None and "pyswarm" not in facts.has else None
    if packages := system_packages(facts, package is not None, executor):
        report("installing " + ("the Docker Engine and other " if "docker.io" in packages else "") + "system packages")
        run(_SYSTEM_PACKAGES, *packages)
    if package is not None:
        report("installing pyswarm's package")
        run(_PACKAGE, input=package)
    elif wheel is not None:
        report("installing pyswarm and its libraries")
        run(_FILES, wheel[0], input=wheel[1])
