"""Pure modules make decisions without an event loop, threads, the network, a clock or random numbers.

Their callers pass times and ids. So tests and simulations can repeat each decision exactly.
"""

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
PURE_MODULES = {
    "core": "acme backup_credentials defaults host_addresses image_cache images newer_values port_table proxy_protocol"
    " autoscale canary cron cron_times engine_needs label_families sidecars executors oci task_template"
    " client_addresses engine_swarm ready routes run_options paths socket_mounts text timing volumes",
    "core/gotemplate": "*",
    "core/model": "secrets_and_configs",
    "ingress": "plan",
    "ingress/kernel": "ages rules",
    "ingress/relay": "balance proxy_protocol",
    "ingress/dns": "table wire",
    "manager": "controller_runner encryption ingress_network path_access releases version_skew",
    "manager/allocator": "*",
    "manager/autoscaler": "controller decision readings",
    "manager/attachments": "changes",
    "manager/certificates/acme": "addresses failure",
    "manager/control": "address_warnings canaries explain filters fixed_addresses"
    " autoscaling engine_checks jobs kinds lookup networks nodes objects port_errors proxied_ports"
    " references router secrets_and_configs services superseding",
    "manager/control/releases": "*",
    "manager/control/validation": "*",
    "manager/diagnosis": "*",
    "manager/dispatcher": "assignments images inbox info nodes reports volumes",
    "manager/distribution": "change_log ingress_state key_rotation network_entries network_log network_state"
    " route_claims route_servers router_state router_sync",
    "manager/images": "*",
    "manager/logbroker": "order part",
    "manager/orchestrator": "*",
    "manager/paths": "*",
    "manager/routing": "image ports settings traffic",
    "manager/scheduler": "*",
    "manager/store": "*",
    "manager/volumes": "*",
    "manager/watch": "history selector",
    "pyswarm/tools/check": "findings",
    "pyswarm/cli/volume": "progress",
    "pyswarm/dashboard": "actions cluster usage",
    "pyswarm/dashboard/views": "*",
    "pyswarm/daemon": "task_lookup",
    "pyswarm/daemon/api": "host_addresses own_fields",
    "pyswarm/daemon/api/history": "*",
    "pyswarm/daemon/wire": "discovery",
    "pyswarm/tools/monitoring": "*",
    "pyswarm/client": "log_lines stopping workloads",
    "pyswarm/client/compose": "builds canary dotenv readings templates yaml_events"
    " document fixed_addresses interpolation merge mounts names networks normal output section"
    " services shell_words start_order unsupported",
    "pyswarm/client/deployment": "existing_networks options port_order reporter",
    "pyswarm/client/migration": "copies leftovers notes status steps nodes state "
    "handover mounts pins places remnants specs startup tasks",
    "pyswarm/client/project_files": "layout",
    "pyswarm/client/images": "dockerfile dockerignore",
    "pyswarm/client/hosts": "facts",
    "pyswarm/client/ssh": "address failures",
    "pyswarm/client/progress": "*",
    "pyswarm/client/texts": "*",
    "pyswarm/common": "rights spec_changes",
    "pyswarm/common/builds": "recipe",
    "raft": "membership messages pause_aware_clock",
    "raft/algorithm": "failure_detector reads",
    "raft/guard": "*",
    "worker": "listeners machine managers payload",
    "worker/engine_calls": "allowed network_names terminal_size",
    "worker/executor": "labels pull_policy sharing",
    "worker/executor/docker": "config describe health logs run_options sidecars",
    "worker/executor/native": "health",
    "worker/executor/native/images": "cleaning names",
    "worker/executor/native/confinement": "config devices facts limits mounts process seccomp security users",
    "worker/executor/native/logs": "settings",
    "worker/executor/native/network": "names plan rules",
    "worker/executor/native/volumes": "options",
    "worker/network/tunnel": "plan",
    "worker/network": "attachments conntrack_timeouts fast_path firewall_requirements plan rules rulesets "
    "stale_connections state",
    "worker/network/dns": "container_settings rules zones",
    "worker/router": "certificates config container counters layout",
    "worker/usage": "counters report sample",
    "worker/volumes": "restic_output rsync_output rules",
}
"""For each folder: its pure modules. `*` stands for all modules in the folder."""
IMPURE = {"asyncio", "grpc", "pysyncobj", "random", "secrets", "socket", "subprocess", "threading", "time"}


def pure_files() -> list[str]:
    found: set[Path] = set()
    for folder, modules in PURE_MODULES.items():
        for module in modules.split():
            files = list((ROOT / folder).glob(f"{module}.py"))
            assert files, f"{folder}/{module}.py does not exist"
            found.update(files)
    return sorted(str(file.relative_to(ROOT)) for file in found)


def imports_of(file: Path) -> set[str]:
    """Return the top-level packages that a file imports."""
    found: set[str] = set()
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            found.update(alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            found.add(node.module.partition(".")[0])
    return found


def test_pure_modules_import_no_impure_package() -> None:
    imports = {file: imports_of(ROOT / file) & IMPURE for file in pure_files()}
    assert {file: found for file, found in imports.items() if found} == {}
