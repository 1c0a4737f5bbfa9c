"""ContainerSpec: the settings of a task's container."""

from collections.abc import Callable
from typing import Any

from core.errors import InvalidArgument
from core.model import (
    ConfigReference,
    ContainerSpec,
    DNSConfig,
    FileTarget,
    HealthCheck,
    Hook,
    RunOptions,
    SecretReference,
    Ulimit,
)
from core.settings.run_options import OPTIONS, Kind
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import INT64_MAX, Fields
from pyswarm.daemon.wire.json_types import sorted_by_key
from pyswarm.daemon.wire.mounts import read_mount, show_mount
from pyswarm.daemon.wire.privileges import read_privileges, show_privileges

_ISOLATION = "default"
_MAX_MODE = 2**32 - 1
_READERS: dict[Kind, Callable[[Fields, str], Any]] = {
    Kind.FLAG: Fields.flag,
    Kind.NUMBER: Fields.integer,
    Kind.SIZE: lambda fields, key: fields.integer(key, low=-1),
    Kind.TEXT: Fields.text,
    Kind.TEXTS: Fields.texts,
    Kind.HOOKS: lambda fields, key: tuple(map(_read_hook, fields.children(key))),
}


def read_container(fields: Fields) -> ContainerSpec:
    """Return the spec without registry credentials, which clients send in a header. Raises InvalidArgument."""
    if fields.text("Isolation") not in ("", _ISOLATION):
        raise InvalidArgument(f"{fields.name('Isolation')}: pyswarm runs Linux containers only")
    return ContainerSpec(
        image=fields.text("Image"),
        labels=fields.labels("Labels"),
        command=fields.texts("Command"),
        args=fields.texts("Args"),
        hostname=fields.text("Hostname"),
        env=fields.texts("Env"),
        dir=fields.text("Dir"),
        user=fields.text("User"),
        groups=fields.texts("Groups"),
        init=fields.maybe_flag("Init"),
        stop_signal=fields.text("StopSignal"),
        stop_grace_period=fields.maybe_integer("StopGracePeriod"),
        tty=fields.flag("TTY"),
        open_stdin=fields.flag("OpenStdin"),
        read_only=fields.flag("ReadOnly"),
        mounts=tuple(read_mount(mount) for mount in fields.children("Mounts")),
        health_check=_read_health(fields.child("Healthcheck")),
        hosts=fields.texts("Hosts"),
        secrets=tuple(read_secret_reference(reference) for reference in fields.children("Secrets")),
        configs=tuple(read_config_reference(reference) for reference in fields.children("Configs")),
        dns=_read_dns(fields.child("DNSConfig")),
        sysctls=fields.labels("Sysctls"),
        cap_add=fields.texts("CapabilityAdd"),
        cap_drop=fields.texts("CapabilityDrop"),
        ulimits=tuple(_read_ulimit(ulimit) for ulimit in fields.children("Ulimits")),
        oom_score_adj=fields.integer("OomScoreAdj", low=-INT64_MAX),
        privileges=read_privileges(fields.child("Privileges")),
        run_options=read_run_options(fields.child("RunOptions")),
    )


def show_container(spec: ContainerSpec) -> api.ContainerSpec:
    """Return the spec without registry credentials."""
    return {
        **omit_zero(
            Image=spec.image,
            Labels=sorted_by_key(spec.labels),
            Command=list(spec.command),
            Args=list(spec.args),
            Hostname=spec.hostname,
            Env=list(spec.env),
            Dir=spec.dir,
            User=spec.user,
            Groups=list(spec.groups),
        ),
        **omit_none(Privileges=show_privileges(spec.privileges) if spec.privileges else None, Init=spec.init),
        **omit_zero(
            StopSignal=spec.stop_signal,
            TTY=spec.tty,
            OpenStdin=spec.open_stdin,
            ReadOnly=spec.read_only,
            Mounts=[show_mount(mount) for mount in spec.mounts],
        ),
        **omit_none(
            StopGracePeriod=spec.stop_grace_period,
            Healthcheck=show_health(spec.health_check) if spec.health_check else None,
        ),
        **omit_zero(Hosts=list(spec.hosts)),
        **omit_none(DNSConfig=_show_dns(spec.dns) if spec.dns else None),
        **omit_zero(
            Secrets=[show_secret_reference(reference) for reference in spec.secrets],
            Configs=[show_config_reference(reference) for reference in spec.configs],
        ),
        "Isolation": _ISOLATION,
        **omit_zero(
            Sysctls=sorted_by_key(spec.sysctls),
            CapabilityAdd=list(spec.cap_add),
            CapabilityDrop=list(spec.cap_drop),
            Ulimits=[{"Name": ulimit.name, "Hard": ulimit.hard, "Soft": ulimit.soft} for ulimit in spec.ulimits],
            OomScoreAdj=spec.oom_score_adj,
            RunOptions=show_run_options(spec.run_options) if spec.run_options else None,
        ),
    }


def _read_health(fields: Fields | None) -> HealthCheck | None:
    if fields is None:
        return None
    return HealthCheck(
        test=fields.texts("Test"),
        interval=fields.integer("Interval"),
        timeout=fields.integer("Timeout"),
        start_period=fields.integer("StartPeriod"),
        start_interval=fields.integer("StartInterval"),
        retries=fields.integer("Retries"),
    )


def show_health(check: HealthCheck) -> api.Healthcheck:
    return omit_zero(
        Test=list(check.test),
        Interval=check.interval,
        Timeout=check.timeout,
        StartPeriod=check.start_period,
        StartInterval=check.start_interval,
        Retries=check.retries,
    )


def _read_dns(fields: Fields | None) -> DNSConfig | None:
    if fields is None:
        return None
    return DNSConfig(
        nameservers=fields.texts("Nameservers"), search=fields.texts("Search"), options=fields.texts("Options")
    )


def _show_dns(dns: DNSConfig) -> api.DNSConfig:
    return omit_zero(Nameservers=list(dns.nameservers), Search=list(dns.search), Options=list(dns.options))


def _read_ulimit(fields: Fields) -> Ulimit:
    return Ulimit(
        name=fields.text("Name"),
        hard=fields.integer("Hard", low=-1),
        soft=fields.integer("Soft", low=-1),
    )


def read_secret_reference(fields: Fields) -> SecretReference:
    return SecretReference(
        secret_id=fields.text("SecretID"),
        secret_name=fields.text("SecretName"),
        file=_read_file(fields.child("File")),
    )


def show_secret_reference(reference: SecretReference) -> api.Reference:
    return {
        "File": _show_file(reference.file),
        "SecretID": reference.secret_id,
        "SecretName": reference.secret_name,
    }


def read_config_reference(fields: Fields) -> ConfigReference:
    # An empty `Runtime` object must be refused too, but `Fields.refuse` would accept it.
    if fields.child("Runtime") is not None:
        raise InvalidArgument(f"{fields.name('Runtime')} is not supported by pyswarm yet: use File instead")
    return ConfigReference(
        config_id=fields.text("ConfigID"),
        config_name=fields.text("ConfigName"),
        file=_read_file(fields.child("File")),
    )


def show_config_reference(reference: ConfigReference) -> api.Reference:
    return {
        "File": _show_file(reference.file),
        "ConfigID": reference.config_id,
        "ConfigName": reference.config_name,
    }


def _read_file(fields: Fields | None) -> FileTarget:
    """Return the target file. Its default owner is root, as with the docker command."""
    if fields is None:
        return FileTarget()
    return FileTarget(
        name=fields.text("Name"),
        uid=fields.text("UID") or "0",
        gid=fields.text("GID") or "0",
        mode=fields.integer("Mode", high=_MAX_MODE),
    )


def _show_file(file: FileTarget) -> api.FileTarget:
    return {"Name": file.name, "UID": file.uid, "GID": file.gid, "Mode": file.mode}


def read_run_options(fields: Fields | None) -> RunOptions | None:
    """Return None if no option is set, so that a spec with empty options equals one without."""
    if fields is None:
        return None
    options = RunOptions(**{option.name: _READERS[option.kind](fields, option.field) for option in OPTIONS})
    fields.refuse_others()
    return None if options == RunOptions() else options


def show_run_options(options: RunOptions) -> api.RunOptions:
    return omit_zero(**{option.field: _shown(getattr(options, option.name)) for option in OPTIONS})


def _read_hook(fields: Fields) -> Hook:
    hook = Hook(
        command=fields.texts("Command"),
        user=fields.text("User"),
        dir=fields.text("Dir"),
        env=fields.texts("Env"),
        privileged=fields.flag("Privileged"),
    )
    fields.refuse_others()
    return hook


def _shown(value: object) -> object:
    if isinstance(value, Hook):
        return omit_zero(
            Command=list(value.command),
            User=value.user,
            Dir=value.dir,
            Env=list(value.env),
            Privileged=value.privileged,
        )
    return list(map(_shown, value)) if isinstance(value, tuple) else value
