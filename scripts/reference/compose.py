"""The page of compose keys, from the client's table of keys and its tables of unsupported keys."""

from collections.abc import Iterator

from core.settings import routes
from pyswarm.client.compose import keys
from pyswarm.client.compose.unsupported import IGNORED_PATHS, REFUSED
from pyswarm.client.inputs.families import FAMILIES
from scripts.reference.markdown import code, table

_INTRO = """# Compose file reference

What `pyswarm stack deploy` does with each key of the [Compose
Specification](https://github.com/compose-spec/compose-spec). [Stacks](stacks.md) describes the commands.

A flag in a description is the equivalent of [`service create`](commands.md#pyswarm-service-create), or of the `create`
command of the network, secret or config. A key takes effect unless it has one of these marks:

- **ignored**: the command prints a warning, and deploys the stack without the key.
- **refused**: the command prints an error with the key's file and line, and changes nothing. So does a key that is not
  on this page.
- **no effect**: the key has no meaning for a deployment, so there is no warning.

`*` stands for a name that you choose. In a list such as `ports`, the keys are those of each item's long form.

The `x-` keys on this page are pyswarm's own. It accepts any other key that begins with `x-` wherever the specification
does, for example to hold YAML anchors. Its further settings are [labels](labels.md)."""
_REFUSED_VALUES = (
    ("what the Docker Engine refuses", "no container would start: for example with a relative mount target, less than "
     "6 MB of memory, a name in `dns`, an unknown ulimit, an empty image tag, or a port that is published twice"),
    ("a file or folder that is missing or unreadable", "its content is needed before anything changes"),
    ("`deploy` settings that contradict the mode, and malformed constraints", "Compose does not use them, but the "
     "cluster does: global services have no `replicas` or `max_replicas_per_node`, and jobs no `update_config`"),
    ("a build for a platform other than Linux, such as `wasi/wasm`", "the nodes run Linux containers"),
    ("a negative size, such as `mem_limit: -1`", "for no limit, write 0 or leave the key out"),
    ("`{{` in `hostname` or in a mount, unless it is a valid template", "the cluster expands templates there"),
    ("two services whose names differ only in case, or in `.` and `-`", "they would have one name in the cluster"),
    ("an alias or a service's name that is no host name, such as `*.example.com` or `.base`", "the cluster's DNS "
     "could not serve it"),
    ("a secret or config that is empty or a folder, or has 500 KiB (secret) or 1,000 KiB (config)", "as in Swarm, "
     "each is one file in the managers' store. Mount other data as a volume"),
    ("a second IPv4 or IPv6 subnet", "a network has one range of addresses for each IP version"),
    ("an IPv4 subnet outside /8 to /29", "a /29 is needed for the gateway, a virtual IP and tasks"),
    ("an IPv6 subnet outside /32 to /104", "a task has the same position in both subnets, so the IPv6 subnet must be "
     "as large as any IPv4 subnet"),
)  # fmt: skip
_SECTIONS = ("services", "networks", "volumes", "secrets", "configs")


def treatments() -> dict[str, tuple[str, str]]:
    """Return the treatment and its description for each path. What is ignored or refused includes its nested keys."""
    found = {path: ("ignored", reason) for path, reason in IGNORED_PATHS.items()}
    found |= {f"services.*.{key}": ("refused", reason) for key, reason in REFUSED.items()}
    for key, row in routes.SETTINGS.items():
        found[f"services.*.x-routes.{key}"] = (
            "used",
            row.help + (f"; by default `{row.default}`" if row.default else ""),
        )
    for family in FAMILIES:
        for key, row in family.settings.items():
            as_list = ", as a list. A later file replaces the whole list" if row.is_list else ""
            found[f"services.*.{family.key}.{key}"] = ("used", f"`--{row.flag}`{as_list}")
    for path, (_, text) in keys.rows().items():
        if text:
            assert path not in found, f"{path} is described twice"
            treatment, _, rest = text.partition(": ")
            found[path] = (treatment, rest) if treatment in ("ignored", "refused", "no effect") else ("used", text)
    return found


def blocks() -> Iterator[str]:
    found = treatments()
    nested: dict[str, list[str]] = {path: [] for path in sorted(found)}
    for path in sorted(keys.rows().keys() - found.keys()):
        parents = [item for item in found if path.startswith(f"{item}.") and found[item][0] != "used"]
        assert parents, f"describe {path} in pyswarm/client/compose/keys.toml"
        nested[parents[0]].append(path.removeprefix(f"{parents[0]}."))
    rows: dict[str, list[tuple[str, str]]] = {section: [] for section in ("", *_SECTIONS)}
    for path, children in nested.items():
        section, _, key = path.partition(".*.")
        section, key = (section, key) if key else ("", path)
        treatment, text = found[path]
        more = f"{text.rstrip('.')}. Nested keys: {code(*children)}" if children else text
        if text != "the keys below":
            rows[section].append((code(key), more if treatment == "used" else f"**{treatment}**: {more}"))
    yield _INTRO
    for section, of_section in rows.items():
        yield f"## {section.capitalize() or 'Top level'}"
        yield table(("key", "effect"), of_section)
    yield "## Refused values"
    yield "`docker compose config` accepts these values. pyswarm refuses them, with their file and line."
    yield table(("value", "reason"), _REFUSED_VALUES)
