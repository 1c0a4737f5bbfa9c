"""A container's settings for SELinux, seccomp and AppArmor."""

import base64
import binascii

from core.errors import InvalidArgument
from core.model import Privileges, SELinuxContext
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import Fields


def read_privileges(fields: Fields | None) -> Privileges | None:
    if fields is None:
        return None
    fields.refuse("CredentialSpec")
    selinux = fields.child("SELinuxContext")
    seccomp = fields.child("Seccomp")
    apparmor = fields.child("AppArmor")
    return Privileges(
        selinux=_read_selinux(selinux) if selinux else None,
        seccomp=_read_mode(seccomp),
        seccomp_profile=_read_profile(seccomp) if seccomp else b"",
        apparmor=_read_mode(apparmor),
        no_new_privileges=fields.flag("NoNewPrivileges"),
    )


def omits_no_new_privileges(body: object) -> bool:
    """Return whether a service's spec has `Privileges` without this field, as from Docker's command before 25."""
    fields: Fields | None = Fields(body)
    for key in ("TaskTemplate", "ContainerSpec", "Privileges"):
        fields = fields and fields.child(key)
    return fields is not None and not fields.has("NoNewPrivileges")


def show_privileges(privileges: Privileges) -> api.Privileges:
    """Return the privileges. CredentialSpec is only for Windows, but always present, as in Docker."""
    selinux = privileges.selinux
    profile = base64.b64encode(privileges.seccomp_profile).decode()
    return {
        "CredentialSpec": None,
        "SELinuxContext": _show_selinux(selinux) if selinux else None,
        **omit_none(
            Seccomp={"Mode": privileges.seccomp, **omit_zero(Profile=profile)} if privileges.seccomp else None,
            AppArmor={"Mode": privileges.apparmor} if privileges.apparmor else None,
        ),
        "NoNewPrivileges": privileges.no_new_privileges,
    }


def _read_mode(fields: Fields | None) -> str:
    if fields is None:
        return ""
    return fields.text("Mode") or "default"


def _read_selinux(fields: Fields) -> SELinuxContext:
    return SELinuxContext(
        disable=fields.flag("Disable"),
        user=fields.text("User"),
        role=fields.text("Role"),
        type=fields.text("Type"),
        level=fields.text("Level"),
    )


def _show_selinux(context: SELinuxContext) -> api.SELinuxContext:
    return {
        "Disable": context.disable,
        "User": context.user,
        "Role": context.role,
        "Type": context.type,
        "Level": context.level,
    }


def _read_profile(seccomp: Fields) -> bytes:
    try:
        return base64.b64decode(seccomp.text("Profile"), validate=True)
    except binascii.Error, ValueError:
        raise InvalidArgument(f"{seccomp.name('Profile')} must be base64") from None
