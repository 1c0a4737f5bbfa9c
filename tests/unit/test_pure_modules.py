"""Pure modules make decisions without an event loop, threads, the network, a clock or random numbers.

Their callers pass times and ids. So tests and simulations can repeat each decision exactly.
"""

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
PURE_MODULES = {
    "core": "executors host_addresses text timing versions",
    "core/docker": "engine_swarm image_cache images oci",
    "core/gotemplate": "*",
    "core/model": "secrets_and_configs",
    "core/settings": "acme autoscale backup_credentials canary cron cron_times defaults engine_needs label_families"
    " gaps log_limit paths proxy_protocol ready retention routes"
    " run_options service sidecars socket_mounts task_template updates volumes",
    "core/transport": "client_addresses port_table",
    "ingress": "plan",
    "ingress/dns": "table wire",
    "ingress/kernel": "ages rules",
    "ingress/relay": "balance proxy_protocol",
    "manager": "finding",
    "manager/allocator": "*",
    "manager/control": "explain filters kinds spec_warnings",
    "manager/diagnosis": "*",
    "manager/dispatcher": "assignments inbox info nodes reports silences",
    "manager/hazards": "*",
    "manager/images": "cache catalog findings holders keeper manifests node_orders orders push_watch usage",
    "manager/networks": "ambiguous_names attachments change_log encryption_problems fixed_addresses ingress_state"
    " key_rotation network_entries network_log network_state overlaps port_errors proxied_ports",
    "manager/notifications": "*",
    "manager/orchestrator": "*",
    "manager/releases": "*",
    "manager/releases/judge": "*",
    "manager/releases/plan": "*",
    "manager/releases/switch": "*",
    "manager/releases/watch": "*",
    "manager/routing": "balancers claims fallbacks feed holds image ports router_commands"
    " router_keeper router_state servers settings traffic",
    "manager/routing/certificates": "findings",
    "manager/routing/certificates/acme": "addresses failure validation",
    "manager/routing/requests": "*",
    "manager/rules": "*",
    "manager/scheduler": "*",
    "manager/server": "timekeeping",
    "manager/state": "controller_runner lookup",
    "manager/state/store": "*",
    "manager/state_migrations": "*",
    "manager/stops": "*",
    "manager/storage": "*",
    "manager/storage/paths": "*",
    "manager/storage/volumes": "*",
    "manager/streams/logbroker": "order part",
    "manager/streams/watch": "history selector",
    "manager/transactions": "*",
    "manager/validation": "*",
    "manager/teams": "*",
    "manager/workloads": "cron cron_findings cron_runs job_checks jobs one_offs sidecars",
    "manager/workloads/autoscaler": "checks controller decision findings readings",
    "pyswarm/cli/volume": "progress rates",
    "pyswarm/client": "log_lines stopping workloads",
    "pyswarm/client/compose": "builds document dotenv families fixed_addresses interpolation merge mounts names"
    " networks normal output readings section services shell_words start_order templates"
    " unsupported yaml_events",
    "pyswarm/client/deployment": "existing_networks options outages port_order prerequisites reporter",
    "pyswarm/client/hosts": "facts",
    "pyswarm/client/images": "dockerignore",
    "pyswarm/client/inputs": "dockerfile",
    "pyswarm/client/migration": "copies handover leftovers mounts nodes notes pins places remnants specs startup"
    " state status steps tasks",
    "pyswarm/client/progress": "*",
    "pyswarm/client/project_files": "layout",
    "pyswarm/client/ssh": "address failures",
    "pyswarm/client/texts": "*",
    "pyswarm/common": "rights spec_changes",
    "pyswarm/common/builds": "recipe",
    "pyswarm/daemon": "task_lookup",
    "pyswarm/daemon/api": "audited_calls host_addresses own_fields",
    "pyswarm/daemon/api/history": "*",
    "pyswarm/daemon/wire": "discovery",
    "pyswarm/dashboard": "actions cluster plans usage volume_actions",
    "pyswarm/dashboard/views": "*",
    "pyswarm/tools/check": "findings",
    "pyswarm/tools/monitoring": "*",
    "raft": "membership messages pause_aware_clock",
    "raft/algorithm": "failure_detector reads",
    "raft/guard": "*",
    "worker": "listeners",
    "worker/engine_calls": "allowed network_names terminal_size",
    "worker/eviction": "rules",
    "worker/executor": "labels log_parts machine payload pull_policy sharing",
    "worker/executor/docker": "config describe health logs run_options sidecars",
    "worker/executor/native": "health",
    "worker/executor/native/confinement": "config facts limits mounts process seccomp security system_calls users",
    "worker/disks": "trend",
    "worker/executor/native/images": "names",
    "worker/executor/native/logs": "settings",
    "worker/executor/native/network": "names plan rules",
    "worker/executor/native/volumes": "options",
    "worker/network": "attachments conntrack_timeouts fast_path firewall_requirements plan rules rulesets"
    " stale_connections state withdrawals",
    "worker/network/peers": "data_path frames link path_group steering tracker",
    "worker/network/dns": "container_settings rules zones",
    "worker/network/tunnel": "plan",
    "worker/router": "certificates config container counters holding layout streams",
    "worker/session": "managers",
    "worker/usage": "consumers counters report sample saturation",
    "worker/volumes": "restic_output rsync_output rules snapshot_choice",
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
