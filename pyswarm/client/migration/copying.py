"""Plans and makes the copies of Swarm's objects."""

import base64
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.deployment.images import registry_path
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.service_calls import send_update
from pyswarm.client.deployment.stack_images import image_of, registry_headers
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.migration.clusters import Clusters, read_state
from pyswarm.client.migration.copies import SOURCE_LABEL, files_of, network_body, origin, translated
from pyswarm.client.migration.nodes import hostname, matching_nodes
from pyswarm.client.migration.notes import notes, of_other_runtimes
from pyswarm.client.migration.secret_reader import read_secrets, remove_readers
from pyswarm.client.migration.state import Phase, State, labels_of
from pyswarm.client.migration.steps import Action, Key, Step, copy_steps, lines_of, node_spec
from pyswarm.client.registry_auth import auth_headers
from pyswarm.client.stopping import stopped
from pyswarm.common import api
from pyswarm.common.references import NOUNS
from pyswarm.common.spec_changes import changes

_AT_ONCE = 8
"""The maximum number of images that are looked up at the same time."""


def plan_copy(clusters: Clusters, state: State) -> list[Step]:
    """Return the steps of `copy_objects`, with the objects that the daemon would refuse. Change nothing."""
    return copy_steps(state, _refusals(clusters.own, state))


def _refusals(client: Client, state: State) -> dict[Key, str]:
    node = next(node for node in state.swarm.nodes if node["ID"] == state.swarm.node_id)
    found = {}
    for step in copy_steps(state, {}):
        if step.action is Action.REFUSE:
            continue
        try:
            if step.noun == "network":
                client.post("/pyswarm/networks/check", network_body(state.swarm.networks[step.name]))
            elif step.noun == "service":
                client.post("/pyswarm/services/check", [translated(state, step.name)])
            elif step.noun == "secret" and node["Spec"]["Availability"] != "active":
                found[step.key] = (
                    "a task on this node must read it, but Swarm starts none here. For the copy, run `docker node "
                    f"update --availability active {hostname(node)}`, or use another manager"
                )
        except ApiError as error:
            found[step.key] = _reason(step, error)
    return found


def _reason(step: Step, error: ApiError) -> str:
    """Return why the daemon refuses an object, and what to do. Raise `error` if the daemon has failed instead."""
    if error.status >= 500:
        raise error
    reason = error.about(f"{step.noun} {step.name}")
    return f"{reason}. Change or remove the {step.noun} in Swarm, or create it in pyswarm yourself"


def copy_objects(clusters: Clusters, reporter: Reporter, with_registry_auth: bool = False) -> list[Step]:
    """Create the missing copies and update the outdated ones. Return the steps that were made.

    Start no task, and change no service that is active in pyswarm. If objects cannot be copied, copy all that do not
    depend on them, and then raise OperationFailed.
    """
    client, state = clusters.own, read_state(clusters)
    remove_readers(clusters.swarm)
    refusals = _refusals(client, state)
    steps = [step for step in copy_steps(state, refusals) if step.action is not Action.REFUSE]
    secrets = [state.swarm.secrets[step.name] for step in steps if step.noun == "secret"]
    if secrets:
        reporter.status("Reading secrets through a temporary service in Swarm")
    data = read_secrets(clusters.swarm, state.swarm.node_id, secrets)
    made = []

    def make(step: Step) -> None:
        try:
            _make(client, state, step, data, reporter, with_registry_auth)
        except ApiError as error:
            refusals[step.key] = _reason(step, error)
        except OperationFailed as error:
            refusals[step.key] = error.message
        else:
            made.append(step)
            reporter.info("\n".join(lines_of(state, step)))

    for step in steps:
        if step.noun != "service":
            make(step)
    # Services need the ids of the new secrets and configs. Swarm's part stays, so that it fits the secrets' data.
    state = state._replace(own=read_state(clusters).own)
    steps = copy_steps(state, refusals)
    for step in steps:
        if step.noun == "service" and step.action is not Action.REFUSE:
            make(step)
    state = state._replace(own=read_state(clusters).own)
    if with_registry_auth:
        _store_credentials(client, state, made, reporter)
    _warn_of_lost_settings(state, made, reporter)
    if refused := [step for step in copy_steps(state, refusals) if step.action is Action.REFUSE]:
        lines = [line for step in refused for line in lines_of(state, step)]
        raise OperationFailed("\n".join([*lines, "All other objects are copied. Correct these, and copy again."]))
    return made


def _make(
    client: Client, state: State, step: Step, secrets: Mapping[str, bytes], reporter: Reporter, with_auth: bool
) -> None:
    if step.noun == "node":
        swarm_node = next(node for node in state.swarm.nodes if node["ID"] == step.name)
        node = client.get(path_to("/nodes", matching_nodes(state)[step.name]["ID"]))
        client.post(f"/nodes/{node['ID']}/update", node_spec(state, swarm_node, node), _version(node))
    elif step.noun == "network":
        client.post("/networks/create", network_body(state.swarm.networks[step.name]))
    elif step.noun in NOUNS:
        item = files_of(state.swarm, step.noun)[step.name]
        data = base64.b64encode(secrets[step.name]).decode() if step.noun == "secret" else item["Spec"].get("Data", "")
        _copy_file(client, step, item, data)
    else:
        spec = stopped(translated(state, step.name), origin(state, step.name))
        headers = registry_headers(client, image_of(spec), with_auth, reporter)
        if step.action is Action.CREATE:
            client.post("/services/create", spec, headers=headers)
        else:
            send_update(client, {**state.own.services[step.name], "Spec": spec}, reporter, headers=headers)


def _version(item: api.Meta) -> dict[str, int]:
    return {"version": item["Version"]["Index"]}


def _copy_file(client: Client, step: Step, item: api.Secret, data: str) -> None:
    """Copy Swarm's secret or config `item`, whose data is `data` in base64."""
    labels, path = {**labels_of(item), SOURCE_LABEL: item["ID"]}, path_to(files_path(step.noun), step.name)
    if step.action is Action.CREATE:
        client.post(f"/{step.noun}s/create", {**item["Spec"], "Labels": labels, "Data": data})
        return
    if step.action is Action.UPDATE:
        client.post(f"/pyswarm{path}/versions", {"Data": data, "KeepServices": True})
    elif not client.post(ApiPath[api.Comparison](f"/pyswarm{path}/compare"), {"Data": data})["Same"]:
        raise OperationFailed(
            f"pyswarm's {step.noun} of this name has other data. Remove it with `pyswarm {step.noun} rm {step.name}`, "
            f"or keep it with `pyswarm {step.noun} update --label-add {SOURCE_LABEL}={item['ID']} {step.name}`"
        )
    # The label comes last, so that an interrupted copy is repeated.
    copy = client.get(path)
    client.post(f"{path}/update", {**copy["Spec"], "Labels": {**labels_of(copy), **labels}}, _version(copy))


def _store_credentials(client: Client, state: State, made: Sequence[Step], reporter: Reporter) -> None:
    """Send the registries' credentials for the stopped copies of earlier runs."""
    written = {step.key for step in made}
    for name in state.swarm.services:
        if state.phase(name) is Phase.COPIED and ("service", name) not in written:
            copy = state.own.services[name]
            headers = registry_headers(client, image_of(copy["Spec"]), True, reporter)
            send_update(client, copy, reporter, headers=headers)


def _warn_of_lost_settings(state: State, made: Sequence[Step], reporter: Reporter) -> None:
    """Compare the stored copies with what was sent, because a newer Swarm can have fields that the daemon ignores."""
    for name in (step.name for step in made if step.noun == "service"):
        sent = stopped(translated(state, name), origin(state, name))
        for change in changes(sent, state.own.services[name]["Spec"], state.own.network_names):
            if change.before is not None:
                reporter.warn(f"WARNING: the copy of service {name} differs: {change.text()}")


def read_notes(clusters: Clusters, state: State) -> list[str]:
    """Return what will be different in pyswarm. This includes objects that Swarm lists only on request."""
    plugins = clusters.swarm.get("/services", {"filters": {"runtime": {"plugin": True}}})
    attachments = clusters.swarm.get("/tasks", {"filters": {"runtime": {"attachment": True}}})
    return [*notes(state), *of_other_runtimes(state, plugins, attachments)]


def image_notes(client: Client, state: State, steps: Sequence[Step]) -> Iterator[str]:
    """Yield a note for each image of the steps' services that nodes cannot pull without credentials.

    Only images with a digest are looked up. Swarm has not found the others in a registry either.
    """

    def note(image: str) -> str:
        if not _pull_error(client, image, {}):
            return ""
        subject = f"image {image.partition('@')[0]}"
        if error := _pull_error(client, image, auth_headers(image)):
            return (
                f"{subject} cannot be pulled ({error}), so only nodes that have it can run it. If it is private, run "
                "`docker login`, and copy with --with-registry-auth"
            )
        return f"{subject} is private, and Swarm does not reveal its credentials: copy with --with-registry-auth"

    names = [step.name for step in steps if step.noun == "service" and step.action is not Action.REFUSE]
    images = {image for name in names if "@" in (image := image_of(state.swarm.services[name]["Spec"]))}
    with ThreadPoolExecutor(_AT_ONCE) as threads:
        yield from filter(None, threads.map(note, sorted(images)))


def _pull_error(client: Client, image: str, headers: Mapping[str, str]) -> str:
    try:
        client.get(registry_path(image), headers=headers)
    except ApiError as error:
        return " ".join(error.reason.split())
    return ""
