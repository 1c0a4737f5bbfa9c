"""Rules against a second writer on the same data."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from core.docker.images import is_cluster_image
from core.errors import FailedPrecondition
from core.known_software import Software, is_scratch_folder, public_image, server_of
from core.model import Service, ServiceMode, ServiceSpec
from core.settings.hazards import SHARE_DATA, HazardCode
from core.settings.labels import IMAGE
from core.settings.service import settings_of as service_settings
from core.settings.sidecars import VOLUMES
from core.settings.socket_mounts import normal_path
from core.settings.volumes import SHARING
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.hazards.stacks import left_over
from manager.rules.bindings import needs_several_nodes, size_of, tasks_using, users_of
from manager.rules.data import DataMount, data_mounts, written_data
from manager.rules.databases import holds_database
from manager.rules.tasks import is_live
from manager.rules.waits import is_migration
from manager.state.store import View


class _Writer(NamedTuple):
    spec: ServiceSpec
    mount: DataMount

    @property
    def place(self) -> tuple[str, str]:
        return self.mount.name, self.mount.subpath


def second_writers(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each service that begins to write where a former or an equal service writes."""
    leaving = {*left_over(view, proposal), *proposal.removed}
    proposed: dict[tuple[str, str], list[_Writer]] = {}
    beginning = []
    for old, new in service_changes(view, proposal):
        known = {writer.place for writer in _writers(view, old)} if old else set()
        for writer in _writers(view, new):
            proposed.setdefault(writer.place, []).append(writer)
            if writer.place not in known:
                beginning.append(writer)

    for writer in beginning:
        others = [*proposed[writer.place], *_unchanged_writers(view, proposal, writer)]
        twins = {writer.spec.name}
        for other in others:
            if other.spec.name in leaving:
                yield from _beside_former(proposal, writer, other)
            elif is_same_program(writer.spec, other.spec):
                twins.add(other.spec.name)
        is_database = holds_database(writer.spec.task.container, writer.mount.target)
        if len(twins) > 1 and (is_database or _needs_one_writer(writer.mount)):
            may_share = writer.mount.is_volume and not is_database
            sharing = f". If several writers are safe, label it {SHARING}=all" if may_share else ""
            yield Hazard(
                HazardCode.SECOND_WRITER,
                f"{', '.join(sorted(twins))} run the same program on {writer.mount}. Two copies of a "
                f"database server damage its data: give each its own volume{sharing}",
                _refusal_for_database(proposal, writer),
            )


def servers_in_sidecars(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a sidecar that would start a second server on the volumes of its main task's database."""
    for old, new in service_changes(view, proposal):
        sidecar = service_settings(new.spec).sidecar
        if sidecar is None or VOLUMES not in sidecar.shares or (old is not None and old.spec.task == new.spec.task):
            continue
        deployed = view.service_by_name(sidecar.main)
        main = proposal.specs.get(sidecar.main) or (deployed.spec if deployed else None)
        if main is not None and _server(main) is not None and _server(main) == _server(new.spec):
            yield Hazard(
                HazardCode.SECOND_WRITER,
                f"{new.spec.name} would start a second server on the volumes of {main.name}. Two copies of a database "
                "damage its data: give it a volume of its own, in place of `volumes_from`",
                "" if proposal.shares_data else SHARE_DATA,
            )


def _refusal_for_database(proposal: Proposal, writer: _Writer) -> str:
    is_database = holds_database(writer.spec.task.container, writer.mount.target)
    return SHARE_DATA if is_database and not proposal.shares_data else ""


def _needs_one_writer(mount: DataMount) -> bool:
    return not (mount.allows_writers or is_scratch_folder(mount.target))


def _beside_former(proposal: Proposal, writer: _Writer, former: _Writer) -> Iterator[Hazard]:
    """Judge a new writer beside a service that has left the stack's files."""
    name, old_name, mount = writer.spec.name, former.spec.name, writer.mount
    if old_name in proposal.removed:
        node_waits = mount.is_volume and mount.has_home and not mount.is_cache
        release_waits = proposal.deployment is not None and proposal.deployment.is_safe
        if not (node_waits or release_waits or mount.allows_writers):
            yield Hazard(
                HazardCode.SECOND_WRITER,
                f"{name} may start on {mount} while {old_name} is still stopping. For a database, first run "
                f"`pyswarm service scale {old_name}=0`",
            )
        return
    message = (
        f"{name} would write to {mount} while {old_name}, which is not in the files, still does. Two copies of a "
        f"database server damage its data. If you have renamed the service, add --prune, which removes {old_name}"
    )
    is_allowed = proposal.shares_data or mount.allows_writers
    refusal = SHARE_DATA if _is_renamed(writer, former) and not is_allowed else ""
    yield Hazard(HazardCode.SECOND_WRITER, message, refusal, service=name)


def _writers(view: View, service: Service) -> list[_Writer]:
    """Return where the service writes all the time. A path without a home may be a single file, and does not count."""
    if service.spec.mode.is_job or not size_of(view, service):
        return []
    mounts = (mount for mount in data_mounts(view, service) if mount.is_volume or mount.has_home)
    return [_Writer(service.spec, mount) for mount in mounts if mount.writes]


def _unchanged_writers(view: View, proposal: Proposal, writer: _Writer) -> Iterator[_Writer]:
    """Yield the writers of the same data that get no new spec."""
    name = writer.mount.name
    for service in users_of(view, name) if writer.mount.is_volume else view.find(Service, "path", name):
        if service.spec.name not in proposal.specs:
            yield from (other for other in _writers(view, service) if other.place == writer.place)


def _is_renamed(writer: _Writer, former: _Writer) -> bool:
    if is_same_program(writer.spec, former.spec):
        return True
    # The name of a built image follows that of its service.
    are_built = all(is_cluster_image(item.spec.task.container.image) for item in (writer, former))
    return are_built and writer.mount.target == former.mount.target and _command(writer.spec) == _command(former.spec)


def is_same_program(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether both have the same image and command, or start the same database's server with any flags."""
    if _server(one) is not None and _server(one) == _server(other):
        return True
    return _command(one) == _command(other) and has_same_image(one, other)


def has_same_image(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether both images have the same name, in any version."""
    return not _image_names(one).isdisjoint(_image_names(other))


def _server(spec: ServiceSpec) -> Software | None:
    return server_of(spec.task.container.image, _command(spec))


def _command(spec: ServiceSpec) -> tuple[str, ...]:
    return spec.task.container.command + spec.task.container.args


def _image_names(spec: ServiceSpec) -> set[str]:
    """Return the image's name in the spec and in the compose file, without registry, path, tag and digest."""
    images = filter(None, (spec.task.container.image, spec.labels.get(IMAGE)))
    last_parts = (image.partition("@")[0].rpartition("/")[2] for image in images)
    return {part.partition(":")[0] for part in last_parts}


def without_second_writer(view: View, spec: ServiceSpec, has_command: bool) -> ServiceSpec:
    """Return the spec for `stack run`, in which the files of a running database are read-only.

    `has_command` says that the command is not the service's own. Any command may still start the server. Raises
    FailedPrecondition if it clearly does, or if the service's own command would be a second writer.
    """
    container = spec.task.container
    protected = set()
    for mount, writer in _written_by_copies(view, spec):
        is_database = holds_database(container, mount.target)
        is_second_writer = not has_command and mount.is_volume and not mount.allows_writers
        if is_second_writer or (is_database and (not has_command or _starts_server(spec))):
            raise FailedPrecondition(
                f"{writer} is writing to {mount}, which allows one writer: name another program to run, such as "
                f"`pyswarm stack run {spec.name} sh`"
            )
        if is_database:
            protected.add(mount.target)
    mounts = [
        replace(mount, read_only=True) if normal_path(mount.target) in protected else mount
        for mount in container.mounts
    ]
    return replace(spec, task=replace(spec.task, container=replace(container, mounts=tuple(mounts))))


def _starts_server(spec: ServiceSpec) -> bool:
    """Return whether the command is a well-known server's, or has only flags for the image's own program."""
    command = _command(spec)
    has_only_flags = not command or command[0].startswith("-")
    return has_only_flags or server_of(public_image("", command), command) is not None


def _written_by_copies(view: View, spec: ServiceSpec) -> Iterator[tuple[DataMount, str]]:
    """Yield the spec's mounts to which a task of the same service or program writes, each with that service's name."""
    service = Service(spec=spec)
    deployed = view.service_by_name(spec.name) or service
    if spec.mode.is_job or is_migration(view, deployed):
        return
    for mount in (mount for mount in data_mounts(view, service) if mount.writes):
        if mount.is_volume:
            tasks = [task for task, use in tasks_using(view, mount.name) if not use.is_read_only]
        else:
            tasks = list(view.tasks_of_service(deployed.id))
        for task in filter(is_live, tasks):
            if task.service_name == spec.name or is_same_program(spec, ServiceSpec(task=task.spec)):
                yield mount, task.service_name


def more_replicas(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if data that had one writer gets several. Refuse this for a well-known database."""
    refusal = "" if proposal.shares_data else "To continue anyway, add --share-data"
    for old, new in service_changes(view, proposal):
        if new.spec.mode is not ServiceMode.REPLICATED or size_of(view, new) <= 1:
            continue
        databases = _newly_shared_databases(view, old, new)
        for mount in databases:
            yield _several_replicas(new, mount, refusal)
        if old is None or size_of(view, old) > 1:
            continue
        for mount in written_data(view, new):
            if not _needs_one_writer(mount) or mount.is_per_slot or mount in databases:
                continue
            if mount.is_volume and mount.is_local and needs_several_nodes(view, new):
                yield _on_each_node(proposal, new, mount)
            else:
                yield _several_replicas(new, mount)


def global_databases(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new global service on a database that one node has."""
    for old, new in service_changes(view, proposal):
        for mount in written_data(view, new) if old is None and new.spec.mode is ServiceMode.GLOBAL else ():
            if mount.has_home and holds_database(new.spec.task.container, mount.target):
                yield _on_each_node(proposal, new, mount)


def _on_each_node(proposal: Proposal, service: Service, mount: DataMount) -> Hazard:
    is_refused = holds_database(service.spec.task.container, mount.target) and not proposal.shares_data
    refusal = "To continue anyway, add --share-data" if is_refused else ""
    message = (
        f"the tasks of {service.spec.name} on other nodes than {mount.hosts[0]} get their own empty {mount}, so their "
        "clients see other data"
    )
    return Hazard(HazardCode.SPLIT, message, refusal, service=service.spec.name)


def canaries_on_folders(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each folder that old and new tasks of a canary write. For a volume, the spec is refused."""
    for old, new in service_changes(view, proposal):
        if not _has_canary(new) or (old is not None and _has_canary(old) and old.spec.task == new.spec.task):
            continue
        for mount in data_mounts(view, new):
            if mount.writes and not (mount.is_volume or mount.allows_writers):
                yield Hazard(
                    HazardCode.SECOND_WRITER,
                    f"during a canary update of {new.spec.name}, old and new tasks both write to {mount}. Two copies "
                    "of a database server damage its data: add `:ro`, or leave out the canary",
                    _refusal_for_database(proposal, _Writer(new.spec, mount)),
                    service=new.spec.name,
                )


def _has_canary(service: Service) -> bool:
    return service_settings(service.spec).canary is not None


def _several_replicas(service: Service, mount: DataMount, refusal: str = "") -> Hazard:
    separation = "put {{.Task.Slot}} into its volume's name"
    if mount.is_local and not (mount.is_volume or mount.has_home):
        separation = "set `max_replicas_per_node: 1`"
    advice = f"Two copies of a database server damage its data: keep it at one replica, or {separation}"
    if mount.is_volume and not holds_database(service.spec.task.container, mount.target):
        advice = (
            f"If that is safe, as for uploads or SQLite, label it {SHARING}=all. "
            "For a database server, keep one replica"
        )
    message = f"several replicas of {service.spec.name} may write to {mount} at the same time. {advice}"
    return Hazard(HazardCode.SECOND_WRITER, message, refusal, service=service.spec.name)


def _newly_shared_databases(view: View, old: Service | None, new: Service) -> list[DataMount]:
    shared = _shared_databases(view, new)
    if old is None or size_of(view, new) > size_of(view, old):
        return shared
    known = {mount.name for mount in _shared_databases(view, old)}  # existing deployments must keep working
    return [mount for mount in shared if mount.name not in known]


def _shared_databases(view: View, service: Service) -> list[DataMount]:
    """Return the mounts in which two replicas could open the same database. No label of a volume makes that safe."""
    task = service.spec.task
    is_one_per_node = task.placement is not None and task.placement.max_replicas == 1
    found = []
    for mount in data_mounts(view, service):
        is_per_task = mount.is_per_slot or ".Task." in mount.name
        is_alone_on_node = mount.is_local and is_one_per_node
        if mount.writes and not (is_per_task or is_alone_on_node) and holds_database(task.container, mount.target):
            found.append(mount)
    return found
