"""Gives the services with the key `build` their images: stored ones if the inputs are unchanged, else new builds."""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from core.docker.images import BUILD_ARGUMENTS, BUILD_REGISTRY, CLUSTER_REGISTRY, cluster_reference, split_reference
from core.errors import PyswarmError
from core.settings.labels import IMAGE
from pyswarm.client.compose.builds import SERVICE_CONTEXT, build_of, built_name, name_part
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.build_or_pull import built_services, named_image
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import image_of
from pyswarm.client.deployment.unset_variables import check_arguments
from pyswarm.client.errors import OperationFailed, TimedOut
from pyswarm.client.formatting import tagged_image_name
from pyswarm.client.images.inputs import Inputs
from pyswarm.client.images.upload import IMAGES, copy_progress, report_deletions, waiting_for_copies
from pyswarm.client.inputs.dockerfile import base_images
from pyswarm.client.lookups import services_by_name
from pyswarm.client.retry import is_temporary
from pyswarm.common import api
from pyswarm.common.builds.recipe import MAIN
lazy from pyswarm.client.images.building import Building

_TAG = "latest"


@dataclass
class _Job:
    """One build, and the bodies of the services that get its image."""

    inputs: Inputs
    services: list[api.ServiceSpec] = field(default_factory=list)
    stored: api.Image | None = None
    """The stored image that makes the build unnecessary."""
    arguments: Sequence[str] = ()
    """The names of the build arguments that have their whole values."""

    @property
    def names(self) -> str:
        return ", ".join(service["Name"] for service in self.services)


class StackBuilds:
    """The builds of one deployment. Creating this object reads and checks their files, and changes nothing."""

    def __init__(self, client: Client, desired: DesiredStack, options: DeployOptions, reporter: Reporter) -> None:
        self._client = client
        self._reporter = reporter
        self._jobs: list[_Job] = []
        self.services = set(desired.promotion.services if desired.promotion else ())
        """The names of the services that get a build, or have the image of another stack."""
        self.hints: list[str] = []
        """The lines to repeat if the deployment fails."""
        stack = desired.source
        if desired.promotion or not any("build" in service for service in stack.services.values()):
            return
        existing = services_by_name(client, desired.name)
        self._running = {name: image_of(service["Spec"]) for name, service in existing.items()}
        owners, self.hints = built_services(client, stack, desired.name, existing, options, reporter)
        if not owners:
            return
        inputs = _read_inputs(stack, desired.name, owners)
        jobs = {each: _Job(each) for each in inputs.values()}
        keys = {service_name(desired.name, key): key for key in stack.services}
        for service in desired.services:
            key = keys[service["Name"]]
            if key in owners:
                service["Labels"][IMAGE] = built_name(desired.name, key)
                jobs[inputs[owners[key]]].services.append(service)
                self.services.add(service["Name"])
        self._jobs = [job for job in jobs.values() if job.services]
        flags = [flag for flag, is_given in (("--no-cache", options.no_cache), ("--pull", options.pull)) if is_given]
        is_brief = options.is_safe and os.environ.get("BUILDKIT_PROGRESS") != "plain"
        self._building = Building(client, name_part(desired.name), options.builder, flags, reporter, is_brief)
        for job in self._jobs:
            for name in (service["Name"] for service in job.services):
                deployed = self._building.labels_of(self._running.get(name, "")).get(BUILD_ARGUMENTS, "[]")
                emptied = check_arguments(stack, owners[keys[name]], name, json.loads(deployed))
                given = {argument for argument, value in job.inputs.build.args.items() if value}
                job.arguments = sorted(given - emptied)
        for job in self._jobs if not options.rebuilds else ():
            found = self._building.stored_builds(job.inputs)
            running = {self._running.get(service["Name"]) for service in job.services}
            job.stored = next((image for image in found if image["Reference"] in running), next(iter(found), None))

    def plan(self) -> list[str]:
        """Write the images into the services without building them. Return a line for each build that is needed."""
        for job in self._jobs:
            for service in job.services:
                name = service["Labels"][IMAGE]
                _set_image(service, f"{name}@{job.stored['Digest']}" if job.stored else f"{name}:new-build")
        return [
            f"+ build for {job.names}: {job.inputs.build.contexts[MAIN]}"
            + ("; an equal image restarts no task" if any(s["Name"] in self._running for s in job.services) else "")
            for job in self._jobs
            if not job.stored
        ]

    def run(self) -> None:
        """Build and store the images, and write them into the services. Raises OperationFailed."""
        for job in self._jobs:
            with _failure_of(job.names):
                labels: Mapping[str, str]
                if job.stored:
                    self._reporter.info(f"The build for {job.names} is up to date")
                    digest, labels = job.stored["Digest"], job.stored["Labels"]
                else:
                    digest, labels = self._building.build(job.inputs, job.names)
                if job.arguments:
                    labels = {**labels, BUILD_ARGUMENTS: json.dumps(job.arguments)}
                self._store(job, digest, labels)

    def _store(self, job: _Job, digest: str, labels: Mapping[str, str]) -> None:
        """Store the image under each service's own name, so that no service depends on the name of another."""

        def store(service: api.ServiceSpec) -> None:
            name, _, _ = split_reference(service["Labels"][IMAGE])
            reference = cluster_reference(name, digest)
            if not job.stored or job.stored["Labels"] != labels or self._running.get(service["Name"]) != reference:
                body = {"Name": name, "Tag": _TAG, "Manifest": digest, "Labels": labels}
                report_deletions(self._client.post(ApiPath[api.PushedImage](IMAGES), body), self._reporter.warn_once)
            _set_image(service, reference)

        first_name, _, _ = split_reference(job.services[0]["Labels"][IMAGE])
        details = partial(copy_progress, self._client, first_name, digest)
        with waiting_for_copies("image", self._reporter.start_progress(), details), ThreadPoolExecutor() as threads:
            list(threads.map(store, job.services))


def _set_image(service: api.ServiceSpec, image: str) -> None:
    service["TaskTemplate"]["ContainerSpec"]["Image"] = image


def _read_inputs(stack: Stack, name: str, owners: Mapping[str, str]) -> dict[str, Inputs]:
    """Return the inputs for each service that describes a build. Equal builds share theirs."""
    found: dict[str, Inputs] = {}

    def read(key: str, users: Sequence[str]) -> Inputs:
        if key in users:
            raise OperationFailed(f"the builds of these services need each other: {', '.join(users)}")
        if key not in found:
            build = build_of(stack, key)
            same = next((each for each in found.values() if each.build == build), None)
            with _failure_of(service_name(name, key)):
                inputs = same or Inputs(build, built_name(name, key).replace(CLUSTER_REGISTRY, BUILD_REGISTRY, 1))
            if not same:
                add_bases(key, inputs, (*users, key))
            found[key] = inputs
        return found[key]

    def add_bases(key: str, inputs: Inputs, users: Sequence[str]) -> None:
        """Link `inputs` to the builds of the services that its contexts and its Dockerfile name."""
        urls = dict(inputs.recipe.urls)
        for context, url in urls.items():
            if url.startswith(SERVICE_CONTEXT):
                other = url.removeprefix(SERVICE_CONTEXT)
                if other in owners:
                    inputs.bases.append(read(owners[other], users))
                image = inputs.bases[-1].tags[0] if other in owners else named_image(stack, other)
                urls[context] = f"docker-image://{image}"
        inputs.recipe = replace(inputs.recipe, urls=urls)
        used = set(map(tagged_image_name, base_images(inputs.recipe.dockerfile, inputs.recipe.args)))
        for other in sorted(set(owners.values())):
            if (image := named_image(stack, other)) in used - {named_image(stack, key)}:
                inputs.bases.append(base := read(other, users))
                base.tags += [] if image in base.tags else [image]

    for key in sorted(set(owners.values())):
        read(key, ())
    return found


@contextmanager
def _failure_of(services: str) -> Iterator[None]:
    try:
        yield
    except PyswarmError as error:
        if is_temporary(error) or isinstance(error, TimedOut):
            raise
        raise OperationFailed(f"the build for {services} failed: {error.message}\nNo service was changed.") from None
