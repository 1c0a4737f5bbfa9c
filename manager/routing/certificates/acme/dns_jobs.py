"""Runs the user's job that adds and removes the TXT records of DNS-01.

The job's service is the only state: its name stands for the record, its label for the order, and its arguments for the
step. So a new leader continues or cleans up, and two orders never change one record at the same time.
"""

import asyncio
import hashlib
import secrets
import shlex
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Protocol

from core.errors import InvalidArgument, NotFound, PyswarmError
from core.logs import logger
from core.model import (
    Certificate,
    ContainerSpec,
    FileTarget,
    LogBlock,
    LogOptions,
    RestartCondition,
    RestartPolicy,
    SecretReference,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    TaskState,
)
from core.model.router_settings import AcmeSettings
from core.text import printable
from manager.routing.certificates.acme.failure import Cause, Failure
from manager.rules.tasks import ended_by_itself, is_dead, is_wanted, iteration_of
from manager.state.replicator import Replicator
from manager.state.store import Commit, Store, Transaction

_PREFIX = "pyswarm-acme-"
_NAME = "pyswarm.acme.name"
_ORDER = "pyswarm.acme.order"
_MAX_JOBS = 4
_TIMEOUT = 600.0
"""Seconds for one run, with the pull of the image."""
_CLEAN_UP_WAIT = 60.0
"""Seconds for which an order waits silently for the removal of an earlier record."""
_POLL = 0.2
_LOG_TIMEOUT = 5.0
_LOG_LINES = 10
_LONGEST_OUTPUT = 1000

log = logger("manager.acme")


class Services(Protocol):
    """The calls of the leader's control API that jobs need."""

    async def create_service(self, spec: ServiceSpec, request_id: bytes, by: str = "") -> Service: ...

    async def update_service(self, service_id: str, version: int, spec: ServiceSpec, by: str = "") -> Service: ...

    async def remove_service(self, ref: str, by: str = "") -> None: ...

    def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]: ...


def record_of(name: str) -> str:
    return f"_acme-challenge.{name.removeprefix('*.')}."


def _is_job(service: Service) -> bool:
    return service.spec.name.startswith(_PREFIX) and _ORDER in service.spec.labels


def _job_name(name: str) -> str:
    return _PREFIX + hashlib.sha256(record_of(name).encode()).hexdigest()[:12]


class DnsJobs:
    def __init__(self, store: Store, replicator: Replicator, services: Services) -> None:
        self._store = store
        self._replicator = replicator
        self._services = services
        self._creating = asyncio.Lock()

    async def run(self) -> None:
        """Clean up each job whose order has ended, until cancelled."""
        changed = asyncio.Event()
        cleaning: set[str] = set()

        def take(commit: Commit) -> None:
            items = (event.object for event in commit.events)
            if commit.restored or any(
                isinstance(i, Certificate) or (isinstance(i, Service) and _is_job(i)) for i in items
            ):
                changed.set()

        async def clean_up(job: Service) -> None:
            try:
                await self._clean_up(job)
            except PyswarmError as error:
                log.info("the clean-up of a DNS job will be repeated", reason=error.message)
                await asyncio.sleep(1)
            cleaning.remove(job.id)
            changed.set()

        unwatch = self._store.watch(take)
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    changed.clear()
                    for job in self._all():
                        if job.id not in cleaning and self._is_obsolete(job):
                            cleaning.add(job.id)
                            group.create_task(clean_up(job))
                    await changed.wait()
        finally:
            unwatch()

    def _all(self) -> list[Service]:
        return [service for service in self._store.services() if _is_job(service)]

    async def wait_for_clean_up(self, name: str) -> None:
        """Wait a while for the end of a job that removes the name's record, as in a renewal right after an attempt."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLEAN_UP_WAIT):
                while job := self._store.service_by_name(_job_name(name)):
                    if not (_is_job(job) and self._is_obsolete(job)):
                        return
                    await asyncio.sleep(_POLL)

    def check_ready(self, settings: AcmeSettings, name: str) -> None:
        """Raise Failure if a new job for `name` lacks a secret, or has to wait for other jobs."""
        self._secrets(settings)
        if self._store.service_by_name(_job_name(name)) is not None or len(self._all()) >= _MAX_JOBS:
            raise Failure(Cause.WAITING, f"the order for {name} waits for other DNS jobs")

    async def present(self, settings: AcmeSettings, name: str, order_url: str, value: str) -> None:
        """Run the job that adds the record, unless it has run for this order. Raise Failure."""
        labels, args = {_NAME: name, _ORDER: order_url}, ("present", record_of(name), value)
        async with self._creating:
            job = self._store.service_by_name(_job_name(name))
            if job is None or job.spec.labels != labels or job.spec.task.container.args != args:
                self.check_ready(settings, name)
                container = ContainerSpec(
                    settings.dns_image,
                    command=settings.dns_command,
                    args=args,
                    env=settings.dns_env,
                    secrets=self._secrets(settings),
                )
                task = TaskSpec(container, restart=RestartPolicy(RestartCondition.NONE))
                spec = ServiceSpec(_job_name(name), frozendict(labels), task, ServiceMode.REPLICATED_JOB)
                try:
                    job = await self._services.create_service(spec, secrets.token_bytes(16))
                except (InvalidArgument, NotFound) as error:
                    raise Failure(Cause.REFUSED, f"cannot create the DNS job: {error.message}") from None
        if problem := await self._outcome(job):
            advice = f"Fix the job; `pyswarm cert renew {shlex.quote(name)}` tries again at once"
            raise Failure(Cause.REFUSED, f"the DNS job could not add {record_of(name)}: {problem}. {advice}")

    def _is_obsolete(self, job: Service) -> bool:
        """Return whether no order needs the job's record any more."""
        owner = self._store.named(Certificate, job.spec.labels.get(_NAME, ""))
        is_needed = owner and owner.is_used and owner.order and owner.order.url == job.spec.labels[_ORDER]
        return not is_needed or job.spec.task.container.args[:1] != ("present",)

    async def _clean_up(self, job: Service) -> None:
        """Run the job again to remove its record, then remove the job. Raise the errors of the control API."""
        container = job.spec.task.container
        args = ("cleanup", *container.args[1:])
        try:
            if container.args != args:
                spec = replace(job.spec, task=replace(job.spec.task, container=replace(container, args=args)))
                job = await self._services.update_service(job.id, job.meta.version, spec)
            problem = await self._outcome(job)
        except InvalidArgument as error:
            problem = error.message
        if problem:
            name = job.spec.labels.get(_NAME, "")
            message = f"the DNS job could not remove {record_of(name)}: {problem}. Remove the TXT record yourself"
            log.warning("a DNS-01 record was not removed", reason=message)
            await self._replicator.update(lambda tx: _report(tx, name, message))
        await self._services.remove_service(job.id)

    def _secrets(self, settings: AcmeSettings) -> tuple[SecretReference, ...]:
        references = []
        for name in settings.dns_secrets:
            if (secret := self._store.secret_by_name(name)) is None:
                raise Failure(Cause.CHECK, f"the DNS job needs the secret {name}: run `pyswarm secret create {name}`")
            references.append(SecretReference(secret.id, secret.spec.name, FileTarget(name)))
        return tuple(references)

    async def _outcome(self, job: Service) -> str:
        """Wait for the end of the job's current run. Return why it has failed, or an empty string.

        A run whose node is lost or drained is repeated. Raise the errors of the control API.
        """
        state = "it has no task"
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIMEOUT):
                while self._store.service(job.id) is not None:
                    for task in list(self._store.tasks_of_service(job.id)):
                        if task.job_iteration != iteration_of(job):
                            continue
                        if task.status.state is TaskState.COMPLETE:
                            return ""
                        state = task.status.err or f"its task is {task.status.state.name.lower()}"
                        if not is_wanted(task) and not ended_by_itself(task):
                            job = await self._services.update_service(job.id, job.meta.version, job.spec)
                        elif is_dead(task):
                            return state + await self._output(job, task.id)
                    await asyncio.sleep(_POLL)
                return "it was removed"
        return f"it has not ended within {_TIMEOUT:g} s ({state})"

    async def _output(self, job: Service, task_id: str) -> str:
        """Return the end of the task's output for a message, without the values of its secrets."""
        data = b""
        with suppress(PyswarmError, TimeoutError):
            batches = self._services.logs((), (task_id,), LogOptions(tail=_LOG_LINES, omit_warnings=True))
            async with asyncio.timeout(_LOG_TIMEOUT), aclosing(batches):
                async for batch in batches:
                    data += b"".join(batch.texts)
        for reference in job.spec.task.container.secrets:
            if secret := self._store.secret(reference.secret_id):
                # A secret can be one value, or a file of KEY=VALUE lines.
                values = secret.spec.data.translate(bytes.maketrans(b"=\"'", b"   ")).split()
                for value in sorted(values, key=len, reverse=True):
                    data = data.replace(value, b"***") if len(value) >= 4 else data
        text = " | ".join(data.decode(errors="replace").strip().splitlines())[-_LONGEST_OUTPUT:]
        return f"; its output: {printable(text)}" if text else ""


def _report(tx: Transaction, name: str, message: str) -> None:
    if (certificate := tx.named(Certificate, name)) is not None and not certificate.error:
        tx.change(certificate, error=message)
