"""Gives a stack's services the images that their namesakes run in another stack: `deploy --images-from`."""

from collections.abc import Mapping

from core.docker.images import BUILD_INPUTS, DEFAULT_TAG, cluster_reference, is_cluster_image, split_reference
from core.errors import NotFound
from core.settings.labels import IMAGE
from core.settings.releases import SmokeState, State
from pyswarm.client.compose.builds import built_name, name_part
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.build_or_pull import named_image
from pyswarm.client.deployment.checkout import commit_in
from pyswarm.client.deployment.desired import DesiredStack, Promotion
from pyswarm.client.deployment.images import is_never_pulled
from pyswarm.client.deployment.one_offs import serving_spec
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import path_of, releases_read
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import image_of, keep_pinned_image
from pyswarm.client.errors import OperationFailed
from pyswarm.client.formatting import tagged_image_name
from pyswarm.client.images.upload import IMAGES, report_deletions, store_sent_image
from pyswarm.client.lookups import services_by_name, specs_of
from pyswarm.client.texts.releases import commit_of
from pyswarm.client.texts.smoke_tests import tests_in
from pyswarm.common import api


def with_promoted_images(
    client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter
) -> DesiredStack:
    """Write the images of the stack `options.images_from` into the services. Change nothing in the cluster.

    Raises OperationFailed unless a release has succeeded with these images, and no service needs a build.
    """
    source = options.images_from
    if not source:
        return desired
    release = _succeeded_release(client, source, options)
    running = specs_of(services_by_name(client, source))
    _check_no_image_was_changed(client, release, running)
    keys = {service_name(desired.name, key): key for key in desired.source.services}
    promoted: set[str] = set()
    copies: dict[str, str] = {}
    for spec in desired.services:
        key = keys[spec["Name"]]
        is_built = _is_built(desired.source, key)
        namesake = running.get(service_name(source, key))
        if namesake is None and is_built:
            raise OperationFailed(f"{spec['Name']} needs a build, but {source} has no service {key}: deploy it there")
        if namesake is None:
            continue
        namesake = _serving(client, source, namesake)
        image = image_of(namesake)
        name, _, digest = split_reference(image)
        if is_cluster_image(image) and name.partition("/")[0] == name_part(source):
            # Under its own name, the image stays if the other stack is removed, and needs no rights in that stack.
            spec["Labels"][IMAGE] = own_name = built_name(desired.name, key)
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = own_reference = f"{own_name}@{digest}"
            copies[own_reference] = cluster_reference(name, digest)
        else:
            _check_shared_image(spec, namesake, is_built, options)
            spec["Labels"][IMAGE] = namesake["Labels"].get(IMAGE, image)
            keep_pinned_image(namesake | {"Labels": spec["Labels"]}, spec)
        promoted.add(spec["Name"])
    if not promoted:
        raise OperationFailed(f"{source} has none of the services of these files: name another stack")
    own_commit = commit_in(desired.source.folder).get("Commit")
    if own_commit and release.get("Commit", own_commit) != own_commit:
        reporter.warn(f"note: the images are of commit {commit_of(release)}, but the files are of another commit")
    return desired._replace(promotion=Promotion(release, promoted, copies))


def store_copies(client: Client, promotion: Promotion, reporter: Reporter) -> None:
    """Store the other stack's images under their new names. The holders have their blobs already."""
    stored = {image["Reference"]: image for image in client.get(IMAGES)} if promotion.copies else {}
    for reference, original in promotion.copies.items():
        name, _, digest = split_reference(reference)
        # With this label, the clean-up deletes the copy like a build, even if a user has pushed the original.
        labels = {BUILD_INPUTS: "", **(stored[original]["Labels"] if original in stored else {})}
        copy = store_sent_image(client, name, digest, reporter.start_progress(), DEFAULT_TAG, labels)
        report_deletions(copy, reporter.warn_once)


def _succeeded_release(client: Client, source: str, options: DeployOptions) -> api.Release:
    releases = client.ask(releases_read(source))
    if not releases:
        access = "" if client.is_admin else ", or you may not read it. An admin can grant viewer:TEAM"
        raise OperationFailed(f"stack {source} has no releases{access}")
    last = releases[0]
    if last["State"] != State.SUCCEEDED:
        is_reverted = last["State"] == State.REVERTED
        way_out = f". To confirm the version that serves, run `pyswarm stack restart {source}`" if is_reverted else ""
        raise OperationFailed(
            f"the last release of {source} has not succeeded (release {last['Number']}: {last['State']}). Promote its "
            f"images after one has: see `pyswarm stack releases {source}`{way_out}"
        )
    deployed = next((release for release in releases if not release.get("IsRestart")), last)
    # A test that was skipped also keeps its earlier image, which may not suit the new version.
    if tests_in(deployed, SmokeState.SKIPPED) and not options.skip_smoke_tests:
        raise OperationFailed(
            f"release {deployed['Number']} of {source} has skipped its smoke tests: deploy that stack again with them, "
            "or add --skip-smoke-tests here too"
        )
    return last


def _check_no_image_was_changed(client: Client, release: api.Release, running: Mapping[str, api.ServiceSpec]) -> None:
    changed = running.keys() & set(release.get("Differs", ()))
    if not changed:
        return
    path = ApiPath[api.Release](path_of(release["Stack"], f"releases/{release['Number']}"))
    members = client.get(path, {"specs": True})["Services"]
    released = {item["Name"]: image_of(item["Spec"]) for item in members if "Spec" in item}
    for name in sorted(changed):
        if released.get(name) != image_of(running[name]):
            raise OperationFailed(f"{name} got its image after release {release['Number']}: deploy that stack first")


def _is_built(stack: Stack, key: str) -> bool:
    """Return whether the service has a `build`, or names the image of another service's."""
    image = named_image(stack, key)
    builders = [other for other, service in stack.services.items() if "build" in service]
    return key in builders or any(named_image(stack, other) == image for other in builders)


def _serving(client: Client, source: str, namesake: api.ServiceSpec) -> api.ServiceSpec:
    try:
        return serving_spec(client, source, namesake)
    except NotFound:
        raise OperationFailed(f"{namesake['Name']} has only a version that was undone: deploy {source} first") from None


def _check_shared_image(
    spec: api.ServiceSpec, namesake: api.ServiceSpec, is_built: bool, options: DeployOptions
) -> None:
    """Refuse an image that may differ between the nodes, and another program, such as a mock of a mail server."""
    image = image_of(namesake)
    if not is_built and _repository(image) != _repository(image_of(spec)):
        raise OperationFailed(
            f"{namesake['Name']} runs {_repository(image)}, but {spec['Name']} is to run "
            f"{_repository(image_of(spec))}: give one of them another name, or name the services to deploy"
        )
    if "@" not in image and options.resolve_image != "never" and not is_never_pulled(spec["TaskTemplate"]):
        raise OperationFailed(
            f"{namesake['Name']} runs {image} without a digest: deploy it again while the registry responds, or add "
            "`--resolve-image never` to take only the name"
        )


def _repository(image: str) -> str:
    return tagged_image_name(image.partition("@")[0]).rpartition(":")[0]
