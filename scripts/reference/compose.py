"""The page of compose keys, from the client's table of keys and its tables of unsupported keys."""

import re
from collections.abc import Iterator
from itertools import groupby

from pyswarm.client.compose import keys
from pyswarm.client.compose.unsupported import IGNORED_PATHS, REFUSED
from scripts.reference.markdown import code, table

_INTRO = """# Compose file reference

What `pyswarm stack deploy` does with each key of the [Compose
Specification](https://github.com/compose-spec/compose-spec). [Stacks](stacks.md) describes the commands.

A flag in a description is the equivalent of [`service create`](commands.md#service), or of the `create`
command of the network, secret or config. A key takes effect unless it or its parent key has one of these marks:

- **ignored**: the command prints a warning, and deploys the stack without the key.
- **refused**: the command prints an error with the key's file and line, and changes nothing. So does a key that is not
  on this page.
- **no effect**: the key has no meaning for a deployment, so there is no warning.

`*` stands for a name that you choose. In a list such as `ports`, the keys are those of each item's long form.

The `x-` keys on this page are pyswarm's own; the linked pages have their nested keys. pyswarm accepts any other `x-`
key wherever the specification does, for example to hold YAML anchors. Its further settings are [labels](labels.md)."""
_REFUSED_VALUES = (
    ("what the Docker Engine refuses", "no container would start: for example with a relative mount target, less than "
     "6 MB of memory, a name in `dns`, an unknown ulimit, an empty image tag, or a port that is published twice"),
    ("a file or folder that is missing or unreadable", "its content is needed before anything changes"),
    ("`deploy` settings that contradict the mode, and malformed constraints", "Compose does not use them, but the "
     "cluster does: global services have no `replicas`, and jobs no `update_config`"),
    ("a build for a platform other than Linux, such as `wasi/wasm`", "the nodes run Linux containers"),
    ("a negative size, such as `mem_limit: -1`", "for no limit, write 0 or leave the key out"),
    ("`{{` in `hostname` or in a mount, unless it is a valid template", "the cluster expands templates there"),
    ("two services whose names differ only in case, or in `.` and `-`", "they would have one name in the cluster"),
    ("an alias or a service's name that is not a host name, such as `*.example.com` or `.base`", "the cluster's DNS "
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
    for path, (_, text) in keys.rows().items():
        if text:
            assert path not in found, f"{path} is described twice"
            treatment, _, rest = text.partition(": ")
            found[path] = (treatment, rest) if treatment in ("ignored", "refused", "no effect") else ("used", text)
    return found


def _effects() -> Iterator[tuple[str, str]]:
    """Yield the paths with their descriptions. A key whose nested keys equal those of an earlier one refers to it."""
    texts = {
        path: text if treatment == "used" else f"**{treatment}**: {text}"
        for path, (treatment, text) in sorted(treatments().items())
        if text != "the keys below"
    }
    firsts: dict[tuple[tuple[str, str], ...], str] = {}
    repeated: tuple[str, ...] = ()
    for path, text in texts.items():
        if path.startswith(repeated):
            continue
        nested = tuple((key.removeprefix(path), texts[key]) for key in texts if key.startswith(f"{path}."))
        if len(nested) > 1 and (first := firsts.setdefault(nested, path)) != path:
            repeated += (f"{path}.",)
            yield path, f"{text.rstrip('.')}; nested keys as in {code(first.partition('.*.')[2])}"
        else:
            yield path, text


def _flag_list(flags: dict[str, str]) -> str:
    """Return the keys, with a line for each parent. A key's flag follows it, unless both have the same name."""
    lines: dict[str, list[str]] = {}
    for key, flag in flags.items():
        is_alike = flag == code(f"--{key.replace('_', '-')}")
        lines.setdefault(key.rpartition(".")[0], []).append(code(key) if is_alike else f"{code(key)} ({flag})")
    return "\n".join(f"- {', '.join(lines[parent])}" for parent in sorted(lines))


def blocks() -> Iterator[str]:
    sections: dict[str, dict[str, str]] = {section: {} for section in ("", *_SECTIONS)}
    for path, text in _effects():
        section, _, key = path.partition(".*.")
        sections[section if key else ""][key or path] = text
    yield _INTRO
    for section, effects in sections.items():
        yield f"## {section.capitalize() or 'Top level'}"
        flags = {key: text for key, text in effects.items() if re.fullmatch("`--[a-z0-9-]+`", text)}
        alike = groupby((key for key in effects if key not in flags), effects.__getitem__)
        yield table(("key", "effect"), ((code(*same), text) for text, same in alike))
        if flags:
            yield "Keys that equal a flag:"
            yield _flag_list(flags)
    yield "## Refused values"
    yield "`docker compose config` accepts these values. pyswarm refuses them, with their file and line."
    yield table(("value", "reason"), _REFUSED_VALUES)
