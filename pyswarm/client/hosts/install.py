"""Installs pyswarm and its executor's programs on a host with systemd. Each step can be repeated."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from core.errors import FailedPrecondition, InvalidArgument
from core.versions import order_of
from pyswarm.client.archive.build import INSTALL_SCRIPT, VERSION_FILE, own_archive
from pyswarm.client.archive.libraries import SITE_PACKAGES
from pyswarm.client.archive.own_files import PACKAGES_FOLDER
from pyswarm.client.hosts.facts import SURVEY, Facts, architecture_of, parse_facts, system_packages
from pyswarm.client.hosts.shell import RootShell
from pyswarm.common.socket_path import SOCKET_GROUP

Report = Callable[[str], None]
"""Shows a line of progress."""

# A step writes to a file, because output to a lost connection would end dpkg halfway. The lock makes a repeated
# command wait for such a step. After a boot, cloud-init and apt's timers hold apt's locks. apt-get can wait for only
# one of them, and has no exit code for a lock.
_PREAMBLE = """
set -eu
umask 022
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 LANGUAGE= PATH="$PATH:/usr/sbin:/sbin"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
fail() { echo "$*" >&2; exit 1; }
logged() { flock -o /run/lock/pyswarm-install "$@" </dev/null >log 2>&1; }
step_failed() { tail -n 14 log >&2; fail "$advice"; }
step() { logged "$@" || step_failed; }
apt_get() {
    for attempt in $(seq 150); do
        logged apt-get -q "$@" && return
        grep -q '^E: Could not get lock' log || return 1
        sleep 2
    done
    step_failed
}
apt_install() { apt_get install -y --no-install-recommends "$@" || step_failed; }
advice="apt has failed. Correct this on the host, and run the command again."
"""
_SYSTEM_PACKAGES = """
is_installed() { test "$(dpkg-query -Wf '${db:Status-Status}' "$1" 2>/dev/null)" = installed; }
missing=
for name; do is_installed "$name" || missing="$missing $name"; done
if test -n "$missing"; then
    apt_get update || true # one broken source need not matter
    advice="$(grep '^[EW]: ' log | head -n 4 | sed 's/^/apt-get update: /'; echo "$advice")"
    apt_install $missing
fi
for name in docker-cli docker-buildx; do # newer releases have split these from docker.io
    if is_installed docker.io && apt-cache policy $name | grep -q 'Candidate: [0-9]'; then
        is_installed $name || apt_install $name
    fi
done
"""
_RECEIVE_PACKAGE = """
cat >pyswarm.deb
test "$(dpkg-deb -f pyswarm.deb Package)" = pyswarm || fail "the file of --package is not pyswarm's Debian package"
"""
_REQUIRE_PACKAGE = """
given=$(dpkg-deb -f pyswarm.deb Version)
test "$(dpkg-query -Wf '${db:Status-Status} ${Version}' pyswarm 2>/dev/null)" = "installed $given" ||
    fail "it is a node already, so --package would not be used. To upgrade it to $given, run" \\
        "'pyswarm node upgrade --package FILE'. Otherwise, leave out --package."
"""
_CONTROL_BYTES = 1 << 16
"""A package's description is within this many bytes of its start."""
_HOST_ARCHITECTURE = """
command -v dpkg >/dev/null || fail "this host has no dpkg for a Debian package: leave out --package"
dpkg --print-architecture
"""
_PACKAGE_ARCHITECTURE = "dpkg-deb -f pyswarm.deb Architecture\n"
_PACKAGE = "apt_install ./pyswarm.deb\n"
# The Debian package replaces the unit and the link (scripts/debian/postinst). The link comes last: it marks a whole
# installation. Up to 0.7.0, the folder was a virtual environment.
_ARCHIVE = f"""
home=/opt/pyswarm
others=$(ls -Am -I .gitignore $home 2>/dev/null | head -n 3) # a purge of version 0.3.0 has left venv's .gitignore
test -e $home/versions || test -e $home/pyvenv.cfg || test -z "$others" ||
    fail "$home has other files: move them away: $others"
unit=/etc/systemd/system/pyswarm.service
shipped_units=$(find $home -name pyswarm.service 2>/dev/null || true)
is_edited=
test ! -f $unit || test -z "$shipped_units" || is_edited=yes
for shipped in $shipped_units; do
    ! cmp -s $unit $shipped || is_edited=
done
advice="pyswarm cannot be installed in $home. Correct this on the host, and run the command again."
cat >archive.tar.gz || fail "$advice"
step sh -c "$1" install.sh archive.tar.gz $home
advice="The daemon cannot be set up. Correct this on the host, and run the command again."
files=$home/current/{SITE_PACKAGES}/{PACKAGES_FOLDER}/pyswarm/daemon
put() {{
    step install -D -m 644 "$files/$1" "$2.new"
    step sync "$2.new"
    step mv "$2.new" "$2"
}}
step groupadd --force --system {SOCKET_GROUP}
step systemctl unmask pyswarm.service # the removal of the Debian package masks it
test -n "$is_edited" || put pyswarm.service $unit
put needrestart.conf /etc/needrestart/conf.d/pyswarm.conf
step systemctl daemon-reload
step systemctl enable pyswarm.service
ln -sf $home/bin/pyswarm /usr/local/bin/pyswarm
"""
_INSTALLED_VERSION = f'echo "version=$(cat /opt/pyswarm/current/{VERSION_FILE} 2>/dev/null)"'
_REQUIRE_LAYOUT = """
test -e /opt/pyswarm || command -v pyswarm >/dev/null ||
    fail "pyswarm is not installed there: use 'pyswarm init --ssh' or 'pyswarm node add'"
{ test -e /opt/pyswarm/versions || test -e /opt/pyswarm/pyvenv.cfg; } && test -d /run/systemd/system ||
    fail "pyswarm was installed there by other means than its package or SSH. Upgrade it in the same way, restart" \\
        "its daemon, and run this command again."
"""
_REQUIRE_VERSION = """
given=$(dpkg-deb -f pyswarm.deb Version | sed 's/~/./; s/+.*//')
test "$given" = "$1" || fail "the package has version $given, but this command has $1: use the same version of both"
"""
_WITHOUT_RESTART = "export PYSWARM_NO_RESTART=1\n"  # for scripts/debian/postinst
_RESTART = """
advice="The daemon cannot be restarted."
step systemctl restart pyswarm.service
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


def package_for(shell: RootShell, packages: Sequence[bytes]) -> bytes | None:
    """Return the package for the host's architecture, or None without packages. Raises PyswarmError if none fits."""
    if not packages:
        return None
    needed = _run(shell, _HOST_ARCHITECTURE).split()[-1]
    by_architecture = {}
    for package in packages:  # the host reads them, because this machine may lack their decompressor
        output = _run(shell, _RECEIVE_PACKAGE + _PACKAGE_ARCHITECTURE, input=package[:_CONTROL_BYTES])
        by_architecture[output.split()[-1]] = package
    if needed not in by_architecture:
        raise FailedPrecondition(
            f"{shell.address.host} needs pyswarm's package for {needed}, but you gave only that for "
            f"{' and '.join(by_architecture)}: give one --package for each architecture of the hosts"
        )
    return by_architecture[needed]


def install(shell: RootShell, facts: Facts, package: bytes | None, executor: str | None, report: Report) -> None:
    """Install what the host lacks. Without `package`, a host that has no pyswarm gets this client's own version."""
    archive = None
    if package is None and "pyswarm" not in facts.has:
        report(f"preparing pyswarm and its Python for {architecture_of(facts)}")
        archive = own_archive(architecture_of(facts))
    if packages := system_packages(facts, package is not None, executor):
        report("installing " + ("the Docker Engine and other " if "docker.io" in packages else "") + "system packages")
        _run(shell, _SYSTEM_PACKAGES, *packages)
    if package is not None:
        report("installing pyswarm's package")
        _run(shell, _RECEIVE_PACKAGE + _PACKAGE, input=package)
    elif archive is not None:
        report("installing pyswarm")
        _run(shell, _ARCHIVE, INSTALL_SCRIPT.read_text(), input=archive)


def upgrade(shell: RootShell, package: bytes | None) -> None:
    """Install `package`, or else this client's own version, beside an earlier one. Do not restart the daemon."""
    facts = _survey(shell)
    if packages := system_packages(replace(facts, has=facts.has - {"pyswarm"}), package is not None):
        _run(shell, _SYSTEM_PACKAGES, *packages)
    if package is None:
        _run(shell, _ARCHIVE, INSTALL_SCRIPT.read_text(), input=own_archive(architecture_of(facts)))
    else:
        _run(shell, _RECEIVE_PACKAGE + _WITHOUT_RESTART + _PACKAGE, input=package)


def restart(shell: RootShell) -> None:
    _run(shell, _RESTART)


def check_upgradable(shell: RootShell, package: bytes | None, version: str) -> None:
    """Raise PyswarmError if pyswarm was installed by other means or is newer, or if `package` lacks `version`.

    Without a package, also raise it if this machine cannot build the archive for the host.
    """
    _run(shell, _REQUIRE_LAYOUT)
    for installed in re.findall(r"version=(\d\S*)", shell.output("sh", "-c", _INSTALLED_VERSION)):
        if order_of(installed) > order_of(version):
            raise FailedPrecondition(
                f"{shell.address.host} has pyswarm {installed}, which is newer than this command's {version}: upgrade "
                "this command first"
            )
    if package is not None:
        _run(shell, _RECEIVE_PACKAGE + _REQUIRE_VERSION, version, input=package[:_CONTROL_BYTES])
    else:
        own_archive(architecture_of(_survey(shell)))


def require_package(shell: RootShell, package: bytes | None) -> None:
    """Raise OperationFailed if `package` is given, but is not the one that the node has."""
    if package is not None:
        _run(shell, _RECEIVE_PACKAGE + _REQUIRE_PACKAGE, input=package[:_CONTROL_BYTES])


def _survey(shell: RootShell) -> Facts:
    return parse_facts(shell.output("sh", "-c", SURVEY))


def _run(shell: RootShell, script: str, *arguments: str, input: bytes = b"") -> str:
    return shell.output("sh", "-c", _PREAMBLE + script, "install", *arguments, input=input)
