"""Sends the cases to a cluster through Docker's API, because the `docker` command would refuse many of them itself."""

import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from enum import StrEnum
from itertools import count
from pathlib import Path
from typing import Any

import yaml

from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError, ConnectionLost
from tests.support.lab.cluster import ignoring_errors
from tests.support.spec_edges.cases import Case, cases_of
from tests.support.spec_edges.samples import USED, Json, UsedIds, reference, samples, service
from tests.support.waiting import wait_for

RECORDING = Path(__file__).with_name("recording.yaml")
Outcomes = dict[str, dict[str, str]]
"""By field and value."""

NO_RESPONSE = "no response"
_WHOLE_CLUSTER = "cluster"
_START_SECONDS = 75
"""A health check with the default interval has its first result after 30 s."""
_PLACING_SECONDS = 15
"""The time for a task to get its addresses and its node."""


class Outcome(StrEnum):
    REFUSED = "refused"
    FAILS = "fails"
    WAITS = "waits"
    """No task starts, and none fails."""
    RUNS = "runs"
    ACCEPTED = "accepted"
    """No task was tried."""


def recorded() -> Outcomes:
    return yaml.safe_load(RECORDING.read_text())


class Judge:
    """Finds a cluster's outcomes. With `runs_tasks`, it also tries whether a task runs with each accepted object."""

    def __init__(self, api: Client, runs_tasks: bool) -> None:
        self._api: Any = api
        self._runs_tasks = runs_tasks
        self._numbers = count()
        self._found: dict[tuple[str, str], Outcome] = {}
        self.reasons: dict[tuple[str, str], str] = {}
        """By field and value: the cluster's message about a refusal or a failed task."""

    def outcomes(self, threads: int = 1) -> Outcomes:
        """Return the outcome on each case."""
        cases = [case for sample in samples(self._create_used()) for case in cases_of(sample)]
        self._judge_in_queues(cases, threads)
        # Swarm sometimes places a sound task late, so a wait counts only if it happens twice.
        self._judge_in_queues([case for case in cases if self._found[case.field, case.value] is Outcome.WAITS], threads)
        outcomes: Outcomes = {}
        for case in cases:
            outcomes.setdefault(case.field, {})[case.value] = self._found[case.field, case.value].value
        return outcomes

    def _create_used(self) -> UsedIds:
        stored = {"Name": USED, "Data": b64encode(b"data").decode()}
        return UsedIds(
            secret=self._api.post("/secrets/create", stored)["ID"],
            config=self._api.post("/configs/create", stored)["ID"],
            network=self._api.post("/networks/create", {"Name": USED, "Driver": "overlay"})["Id"],
        )

    def _judge_in_queues(self, cases: list[Case], threads: int) -> None:
        queues: dict[str, list[Case]] = defaultdict(list)
        for number, case in enumerate(cases):
            queues[_claim_of(case) or str(number)].append(case)
        self._judge_all(queues.pop(_WHOLE_CLUSTER, []))
        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(self._judge_all, sorted(queues.values(), key=len, reverse=True)))

    def _judge_all(self, cases: list[Case]) -> None:
        for case in cases:
            self._found[case.field, case.value] = self._judge(case, f"case-{next(self._numbers)}")

    def _judge(self, case: Case, name: str) -> Outcome:
        try:
            with self._created(case, name) as user:
                outcome, reason = self._run({"Name": name, **user})
        except _Refused as error:
            outcome, reason = Outcome.REFUSED, str(error)
        self.reasons[case.field, case.value] = reason
        return outcome

    @contextmanager
    def _created(self, case: Case, name: str) -> Iterator[Json]:
        """Create the case's object for the duration of the block. Yield the spec of a service that uses it."""
        if case.kind == "service":
            yield case.spec
        elif case.kind == "node":
            with self._changed_node(case.spec):
                yield service()
        elif case.kind == "network":
            with self._object("networks", {"Name": name, "CheckDuplicate": True, **case.spec}) as network:
                yield service(task={"Networks": [{"Target": network}]})
        else:
            noun = case.kind.capitalize()
            with self._object(f"{case.kind}s", case.spec) as stored:
                yield service({f"{noun}s": [reference(noun, stored, case.spec["Name"])]})

    @contextmanager
    def _object(self, collection: str, spec: Json) -> Iterator[str]:
        response = self._post(f"/{collection}/create", spec)
        object_id = response.get("ID") or response["Id"]
        try:
            yield object_id
        finally:
            wait_for(f"{collection}/{object_id} is removed", lambda: self._remove(f"/{collection}/{object_id}"))

    def _remove(self, path: str) -> bool:
        """Try to remove an object, and return whether it is gone. A network stays until its last task is gone."""
        ignoring_errors(lambda: self._api.delete(path))()
        return ignoring_errors(lambda: self._api.get(path))() is None

    @contextmanager
    def _changed_node(self, spec: Json) -> Iterator[None]:
        def change(spec: Json) -> None:
            (node,) = self._api.get("/nodes")
            self._post(f"/nodes/{node['ID']}/update", spec, {"version": node["Version"]["Index"]})

        change(spec)
        try:
            yield
        finally:
            change({"Role": "manager", "Availability": "active"})

    def _post(self, path: str, spec: Json, query: Json | None = None) -> Any:
        try:
            return self._api.post(path, spec, query)
        except ApiError as error:
            raise _Refused(f"{error.status} {error.reason}") from None
        except ConnectionLost:  # the Docker Engine closes the connection if its handler panics
            raise _Refused(NO_RESPONSE) from None

    def _run(self, spec: Json) -> tuple[Outcome, str]:
        with self._object("services", spec) as service_id:
            if not self._runs_tasks:
                return Outcome.ACCEPTED, ""
            return self._await_task(service_id, keeps_running="Healthcheck" in spec["TaskTemplate"]["ContainerSpec"])

    def _await_task(self, service_id: str, keeps_running: bool) -> tuple[Outcome, str]:
        begin = time.monotonic()
        state, error = "new", "no task"
        while time.monotonic() - begin < (_PLACING_SECONDS if state in ("new", "pending") else _START_SECONDS):
            time.sleep(0.5)
            for task in self._api.get("/tasks", {"filters": {"service": {service_id: True}}}):
                state, error = task["Status"]["State"], task["Status"].get("Err", "")
                if state == "complete" or (state == "running" and keeps_running):
                    return Outcome.RUNS, ""
                if state in ("failed", "rejected"):
                    return Outcome.FAILS, error
        return Outcome.WAITS, f"{state}: {error}"


def _claim_of(case: Case) -> str:
    """Return what the case needs for itself, such as a name or a port. Cases with the same claim run in turn."""
    # A changed node affects all tasks. While Swarm looks for an unknown IPAM driver, it allocates nothing else.
    if case.kind == "node" or case.field == "network IPAM.Driver":
        return _WHOLE_CLUSTER
    if case.kind == "service" and "Ports" in case.spec["EndpointSpec"]:
        return "port"
    if case.kind == "service" and "Networks" in case.spec["TaskTemplate"]:
        return USED  # Swarm fails a task that starts while the network's last task is removed
    if case.kind == "network" and "IPAM" in case.spec:
        return case.field.split()[0]  # each of these samples has its own subnet
    return case.kind if "Name" in case.spec else ""


class _Refused(Exception):
    pass
