"""Refuses secrets with which a backup target could no longer be used."""

from core.errors import FailedPrecondition, InvalidArgument
from core.model import BackupTarget, Secret
from core.settings import backup_credentials
from core.settings.backup_credentials import PASSWORD, SSH_KEY
from manager.state.store import View


def check_credentials(data: bytes) -> None:
    """Raise InvalidArgument if `data` cannot be a target's secret."""
    files = backup_credentials.ssh_files(backup_credentials.parse(data))
    if SSH_KEY in files:
        backup_credentials.check_ssh_key(files[SSH_KEY])


def check_target_secret(view: View, secret: Secret, data: bytes) -> None:
    """Refuse new data for a target's secret if it is invalid, or has another password.

    The old data would be deleted. A target may have backups that the cluster does not know, as of removed volumes.
    """
    name = secret.spec.name
    target = next((item for item in view.all(BackupTarget) if item.spec.secret.lower() == name.lower()), None)
    if target is None:
        return
    subject = f"the backup target {target.spec.name} uses the secret {name}"
    try:
        check_credentials(data)
    except InvalidArgument as error:
        raise InvalidArgument(f"{subject}: {error.message}") from None
    if password_in(view, name) not in ("", backup_credentials.parse(data)[PASSWORD]):
        raise FailedPrecondition(
            f"{subject}, and another {PASSWORD} would lock its backups. Other lines may change. For a new password, "
            "add it to each repository with `restic key add`, put it into a new secret, and run "
            f"`pyswarm volume target update --secret NEW_SECRET --key-added {target.spec.name}`"
        )


def variables_in(view: View, secret_name: str) -> dict[str, str]:
    """Return the variables in the secret's newest version; none if it is missing or invalid."""
    secret = view.secret_by_name(secret_name)
    try:
        return backup_credentials.parse(secret.spec.data) if secret is not None else {}
    except InvalidArgument:
        return {}


def password_in(view: View, secret_name: str) -> str:
    return variables_in(view, secret_name).get(PASSWORD, "")
