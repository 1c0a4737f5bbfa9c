"""Lets restic log in to an SFTP server with the SSH key in the target's secret."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from core.memory_files import file_in_memory
from core.settings.backup_credentials import SSH_KEY, SSH_KNOWN_HOSTS, is_sftp, ssh_files

_OPTIONS = {SSH_KEY: "IdentityFile", SSH_KNOWN_HOSTS: "UserKnownHostsFile"}


@contextmanager
def ssh_flags(url: str, credentials: Mapping[str, str]) -> Iterator[tuple[str, ...]]:
    """Yield restic's flags, which are valid during the block. Without any, ssh uses only root's own files."""
    files = ssh_files(credentials)
    if not files or not is_sftp(url):
        yield ()
        return
    with ExitStack() as stack:
        command = ["ssh", "-oBatchMode=yes"]
        for name, content in files.items():
            path = stack.enter_context(file_in_memory("ssh", content))
            command.append(f"-o{_OPTIONS[name]}={path}")
        command += ["-s", "--", _destination(url), "sftp"]
        yield (f"--option=sftp.command={' '.join(command)}",)


def _destination(url: str) -> str:
    """Return ssh's argument for `sftp://user@host:port/folder` or `sftp:user@host:folder`."""
    if url.startswith("sftp://"):
        return "ssh://" + url.split("/")[2]
    return url.split(":")[1]
