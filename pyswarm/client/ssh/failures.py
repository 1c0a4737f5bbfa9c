"""Explains why `ssh` could not log in, or reach the daemon."""

from pyswarm.client.errors import NoResponse
from pyswarm.client.ssh.address import SshAddress

_ADVICE = {
    "REMOTE HOST IDENTIFICATION HAS CHANGED": (
        "The host key has changed. If you know why, for example because the host was installed anew, remove the old "
        "key with `ssh-keygen -R`."
    ),
    "Host key verification failed": "Run `{ssh}` once in a terminal to check and accept the host key.",
    "Permission denied": "Check the user name, and give the host your key, for example with `ssh-copy-id`.",
    "Could not resolve hostname": "Check the host name.",
    "Connection refused": (
        "Check that an SSH server runs on the host, and the port. If it worked a moment ago, a firewall may limit "
        "logins, as `ufw limit ssh` does: wait 30 s, and let commands share one login (see docs/reference/remote.md)."
    ),
    "timed out": "Check that the host is on, and that no firewall blocks SSH.",
    "No route to host": "Check that the host is on.",
}


def no_response(address: SshAddress, seconds: float) -> NoResponse:
    return NoResponse(f"cannot use the daemon on {address.login}: it has not responded within {seconds:.0f} s")


def login_failure(address: SshAddress, output: str) -> str:
    """Return a message with ssh's own `output`, and what to do."""
    advice = next((text for sign, text in _ADVICE.items() if sign in output), "Check that `{ssh}` works.")
    return f"cannot log in to {address.login}: {output or 'ssh has ended'}\n{advice.format(ssh=address.ssh_command)}"
