"""Rules for the deployment of a stack."""

from collections.abc import Iterator

from core.model import Mount, MountType, Release, Service, Volume
from core.model.releases import Origin
from core.settings.hazards import SHARE_DATA, HazardCode, on_foreign_volume
from core.settings.labels import STACK
from core.settings.releases import State
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.rules.data import written_data
from manager.rules.releases import releases_of, services_of
from manager.state.store import View


def left_over(view: View, proposal: Proposal) -> list[str]:
    """Return the names of the stack's services that stay, although its files lack them."""
    if proposal.deployment is None:
        return []
    deployed = services_of(view, proposal.deployment.stack)
    return sorted(deployed.keys() - {*proposal.specs, *proposal.removed})


def left_over_services(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for name in left_over(view, proposal):
        message = f"service {name} is not in the files or their active profiles, but stays. To remove it, add --prune"
        yield Hazard(HazardCode.LEFT_OVER, message)


def other_project(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if the stack was last deployed from another repository or folder."""
    deployment = proposal.deployment
    if deployment is None or deployment.origin is None or not services_of(view, deployment.stack):
        return
    stack = deployment.stack
    releases = (item for item in releases_of(view, stack) if item.options.origin and item.state != State.REVERTED)
    last = next(releases, Release())
    if last.options.origin is None:
        return
    matches = _repository_matches(last.options.origin, deployment.origin)
    refusal = ""
    if matches and not any(matches):
        source = "another Git repository"
        if deployment.is_named_by_folder:
            refusal = f"If it is the same application, name the stack in the command: `pyswarm stack deploy {stack}`"
    elif not deployment.is_named_by_folder:
        return
    elif not all(matches):
        source = "a Git repository with another remote or history"
    elif last.options.origin.folder != deployment.origin.folder:
        source = f"another folder, {_folder_in_words(last.options.origin)}"
    else:
        return
    verb = "would replace" if refusal else "replace"
    message = (
        f"stack {stack} was deployed from {source} (release {last.number}). These files {verb} its services, and use "
        "its volumes. For a separate stack, give another name in the command, or as `name:` in the file"
    )
    yield Hazard(HazardCode.OTHER_PROJECT, message, refusal)


def _folder_in_words(origin: Origin) -> str:
    if not origin.folder.startswith("./"):
        return origin.folder
    folder = "the top folder" if origin.folder == "./" else origin.folder
    commit = f" whose first commit is {origin.first_commit[:7]}" if origin.first_commit else ""
    return f"{folder} of a Git repository{commit}"


def _repository_matches(one: Origin, other: Origin) -> list[bool]:
    """Compare the first commits and the remotes, as far as both origins have them."""
    matches = []
    if one.first_commit and other.first_commit:
        matches.append(one.first_commit == other.first_commit)
    if one.remotes and other.remotes:
        matches.append(not set(one.remotes).isdisjoint(other.remotes))
    return matches


def data_of_removed_stack(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the volumes that a new stack inherits through its folder's name. Their origin is no longer known."""
    deployment = proposal.deployment
    if deployment is None or not deployment.is_named_by_folder or services_of(view, deployment.stack):
        return
    for _, service in service_changes(view, proposal):
        for mount in written_data(view, service):
            volume = view.named(Volume, mount.name)
            if volume is not None and volume.labels.get(STACK) == deployment.stack:
                yield Hazard(
                    HazardCode.OTHER_PROJECT,
                    f"{mount} has the data of an earlier stack {deployment.stack}, and the new stack uses it. If that "
                    "was another application, give this stack another name",
                )


def data_in_checkout(view: View, proposal: Proposal) -> Iterator[Hazard]:
    deployment = proposal.deployment
    if deployment is None:
        return
    for name, spec in proposal.specs.items():
        for mount in spec.task.container.mounts:
            if mount.files or mount.source not in deployment.checkout_paths:
                continue
            message = (
                f"{name} mounts {mount.source} from the checkout of a CI job, which the next job cleans or changes. "
                "Use a named volume, or write the path with ./ and add `--project-paths copy`"
            )
            holds_data = not mount.read_only and mount.source not in deployment.checkout_files
            refusal = "To keep the data in the checkout, add `--project-paths node`" if holds_data else ""
            yield Hazard(HazardCode.CHECKOUT, message, refusal, service=name)


def foreign_volumes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the volumes that another stack defines too. The policy `safe` refuses a new mount of such a volume."""
    deployment = proposal.deployment
    if deployment is None:
        return
    mounts = (mount for spec in proposal.specs.values() for mount in spec.task.container.mounts)
    defined = {mount.source for mount in mounts if _defining_stack(mount)}
    owners = _defining_stacks(list(view.services())) if defined else {}
    for name in sorted(defined & owners.keys()):
        if others := owners[name] - {deployment.stack}:
            message = on_foreign_volume(min(others), name)
            is_refused = deployment.is_safe and not proposal.shares_data and deployment.stack not in owners[name]
            yield Hazard(HazardCode.FOREIGN_VOLUME, message, SHARE_DATA if is_refused else "", volume=name)


def _defining_stacks(services: list[Service]) -> dict[str, set[str]]:
    """Return the stacks that define each volume, by its name."""
    stacks: dict[str, set[str]] = {}
    for service in services:
        for mount in service.spec.task.container.mounts:
            if stack := _defining_stack(mount):
                stacks.setdefault(mount.source, set()).add(stack)
    return stacks


def _defining_stack(mount: Mount) -> str:
    """Return an empty string for an external volume, whose mounts have no labels."""
    if mount.type is not MountType.VOLUME or not mount.source or mount.volume is None:
        return ""
    return mount.volume.labels.get(STACK, "")
