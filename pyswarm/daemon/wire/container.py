"""ContainerSpec: the settings of a task's container."""

from core.errors import InvalidArgument
from core.model import ContainerSpec, DNSConfig, HealthCheck, Ulimit
from pyswarm.daemon.wire.fields import INT64_MAX, Fields
from pyswarm.daemon.wire.file_references import (
    read_config_reference,
    read_secret_reference,
    show_config_reference,
    show_secret_reference,
)
from pyswarm.daemon.wire.json_types import Json, omit_none, omit_zero, sorted_by_key
from pyswarm.daemon.wire.mounts import read_mount, show_mount
from pyswarm.daemon.wire.privileges import read_privileges, show_privileges
from pyswarm.daemon.wire.run_options import read_run_options, show_run_options

_ISOLATION = "default"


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


def show_container(spec: ContainerSpec) -> Json:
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
        **omit_none(Privileges=spec.privileges and show_privileges(spec.privileges), Init=spec.init),
        **omit_zero(
            StopSignal=spec.stop_signal,
            TTY=spec.tty,
            OpenStdin=spec.open_stdin,
            ReadOnly=spec.read_only,
            Mounts=[show_mount(mount) for mount in spec.mounts],
        ),
        **omit_none(
            StopGracePeriod=spec.stop_grace_period,
            Healthcheck=spec.health_check and show_health(spec.health_check),
        ),
        **omit_zero(Hosts=list(spec.hosts)),
        **omit_none(DNSConfig=spec.dns and _show_dns(spec.dns)),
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
            RunOptions=spec.run_options and show_run_options(spec.run_options),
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


def show_health(check: HealthCheck) -> Json:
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


def _show_dns(dns: DNSConfig) -> Json:
    return omit_zero(Nameservers=list(dns.nameservers), Search=list(dns.search), Options=list(dns.options))


def _read_ulimit(fields: Fields) -> Ulimit:
    return Ulimit(
        name=fields.text("Name"),
        hard=fields.integer("Hard", low=-1),
        soft=fields.integer("Soft", low=-1),
    )
