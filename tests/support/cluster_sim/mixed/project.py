"""A random compose file, its versions, and the request that `stack deploy` makes of it."""

import json
from random import Random
from typing import Any

from core.model import ReleaseRequest, WantedService
from core.settings import quorum, updates, volumes
from pyswarm.client.compose.load import load
from pyswarm.client.compose.networks import network_bodies
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.prerequisites import prerequisites
from pyswarm.client.deployment.safe_defaults import stated_updates, with_safe_defaults, without_order
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.networks import read_network_spec
from pyswarm.daemon.wire.releases import read_wanted_service
from tests.support.cluster_sim.mixed.specs import GOOD_IMAGES, HOST, MAY_RUN_TWICE, PORT, STACK, Image
from tests.support.memory.releases import request_for

Table = dict[str, Any]
BACKUP_TARGET = "offsite"
PUBLISHED_PORT = 8080
_MOST_AUTOSCALED = 3


def _wanted(spec: object, after: list[str], stated: object) -> WantedService:
    return read_wanted_service(Fields({"Spec": spec, "After": after, "Stated": stated}))


class Project:
    """The file always has `web`, which has the route. It has no mistakes."""

    CONSTRAINTS = ("node.labels.disk==ssd", "node.role==worker")
    GLOBAL_CHANCE = 0.07

    def __init__(self, rng: Random) -> None:
        self.services: dict[str, Table] = {}
        self.version = 1
        self.reserved_cpus = 0
        self.features: list[str] = []
        self._rng = rng
        self._orders = Random(str(rng.getstate()))
        """A generator of its own, so that each seed keeps its other choices."""
        self._volumes: dict[str, Table] = {}
        self._reserves = rng.random() < 0.75
        self._add_web()
        for chance, add in (
            (0.6, self._add_api),
            (0.3, self._add_worker),
            (0.45, self._add_database),
            (0.4, self._add_migration),
            (0.15, self._add_cron),
            (0.15, self._add_sidecar),
            (0.1, self._add_quorum),
            (self.GLOBAL_CHANCE, self._add_global),
        ):
            if rng.random() < chance:
                add()

    def change(self) -> list[str]:
        """Give some services a new version, mostly with a new image. Return their keys."""
        self.version += 1
        keys = [key for key in self.services if self._rng.random() < (0.4 if key in ("db", "store") else 0.8)]
        for key in keys:
            service = self.services[key]
            service["environment"] = {"VERSION": str(self.version)}
            if self._rng.random() < 0.85:
                (image,) = self._rng.choices(GOOD_IMAGES, (4, 1, 1))
                service["image"] = f"{image}:{key}-{self.version}"
        return keys

    def request(self, services: dict[str, Table]) -> ReleaseRequest:
        """Return the request for a file with these services. The client's own code makes the specs."""
        document = {"services": services, "volumes": self._volumes, "networks": {"typo": {"external": True}}}
        stack = load(["-"], {}, json.dumps(document), name=STACK)
        bodies = [service_body(stack, STACK, key) for key in stack.services]
        bodies = with_safe_defaults(bodies, stack)
        stated = stated_updates(bodies, stack)
        after = prerequisites({body["Name"]: body for body in bodies})
        wanted = tuple(_wanted(body, after[body["Name"]], stated.get(body["Name"])) for body in bodies)
        networks = tuple(map(read_network_spec, network_bodies(stack, STACK)[0]))
        options = request_for(may_stop_first=tuple(without_order(stack, STACK))).options
        return ReleaseRequest(STACK, options, wanted, networks, prune=True)

    def _add_web(self) -> None:
        web = self._add_server("web", self._rng.choice([1, 1, 1, 2, 2, 3]))
        web["x-routes"] = [{"host": HOST, "port": PORT, "tls": "off"}]
        if self._has("web", "a published port", 0.3):
            web["ports"] = [f"{PUBLISHED_PORT}:{PORT}"]
        if self._has("web", "no switch", 0.1):
            web["deploy"]["labels"] = {updates.SWITCH: "false"}
        if self._has("web", "autoscaling", 0.15):
            web["x-autoscale"] = {"replicas": f"1-{_MOST_AUTOSCALED}", "cpu": "1", "down_after": "30s"}
            web["deploy"].setdefault("labels", {})[MAY_RUN_TWICE] = "true"
        self._choose_order("web")

    def _add_api(self) -> None:
        api = self._add_server("api", self._rng.choice([1, 1, 2]))
        api["expose"] = [PORT]
        if self._has("api", "stop-first", 0.15):
            api["deploy"]["update_config"] = {"order": "stop-first"}
        else:
            self._choose_order("api")
        if self._has("api", "web depends on it", 0.5):
            self._let_web_await("api", "service_started")

    def _choose_order(self, key: str) -> None:
        deploy = self.services[key]["deploy"]
        if deploy["replicas"] == 1 and self._orders.random() < 0.5:
            self.features.append(f"{key}: start-first")
            deploy["update_config"] = {"order": "start-first"}
            deploy.setdefault("labels", {})[MAY_RUN_TWICE] = "true"

    def _add_worker(self) -> None:
        self._add_server("worker", self._rng.choice([1, 1, 2]))

    def _add_database(self) -> None:
        self._add_server("db", 1)["volumes"] = ["data:/data"]
        self._volumes["data"] = {"labels": self._volume_labels("db")}
        if self._has("db", "web depends on it", 0.5):
            self._let_web_await("db", "service_started")

    def _add_migration(self) -> None:
        migration = self._add_job("migrate")
        if self._has("migrate", "a job", 0.25):
            migration["deploy"]["mode"] = "replicated-job"
        if self._has("migrate", "retries", 0.3):
            migration["restart"] = "on-failure"
        self._let_web_await("migrate", "service_completed_successfully")

    def _add_cron(self) -> None:
        self._add_job("report")["x-cron"] = {"schedule": "*/2 * * * *"}

    def _add_sidecar(self) -> None:
        self._add("proxy")["network_mode"] = "service:web"

    def _add_quorum(self) -> None:
        store = self._add("store")
        store["deploy"] = {"replicas": 3, "labels": {quorum.LABEL: "2"}}
        store["volumes"] = ["member:/data"]
        self._volumes["member"] = {"name": "shop_member-{{.Task.Slot}}", "labels": self._volume_labels("store")}

    def _add_global(self) -> None:
        self._add("agent")["deploy"]["mode"] = "global"

    def _add_server(self, key: str, replicas: int) -> Table:
        service = self._add(key)
        self.features.append(f"{key}: {replicas} replicas")
        service["deploy"]["replicas"] = replicas
        if self._reserves and self._has(key, "reserves a CPU", 0.9):
            service["deploy"]["resources"] = {"reservations": {"cpus": "1"}}
            self.reserved_cpus += replicas
        constraint = self._rng.choice(self.CONSTRAINTS)
        if self._has(key, constraint, 0.25):
            service["deploy"]["placement"] = {"constraints": [constraint]}
        return service

    def _add_job(self, key: str) -> Table:
        job = self._add(key)
        job["restart"] = "no"
        if "db" in self.services and self._has(key, "mounts the volume of db", 0.6):
            job["volumes"] = ["data:/data"]
            job["depends_on"] = ["db"]
        return job

    def _add(self, key: str) -> Table:
        self.services[key] = {"image": f"{Image.GOOD}:{key}-1", "environment": {"VERSION": "1"}, "deploy": {}}
        return self.services[key]

    def _let_web_await(self, key: str, condition: str) -> None:
        self.services["web"].setdefault("depends_on", {})[key] = {"condition": condition}

    def _volume_labels(self, key: str) -> Table:
        return {
            volumes.PLACEMENT: "move" if self._has(key, "its volume moves", 0.3) else "pin",
            volumes.BACKUP: f"{BACKUP_TARGET} every=24h",
            volumes.BACKUP_MODE: "stop" if self._has(key, "backups stop it", 0.6) else "pause",
        }

    def _has(self, key: str, feature: str, chance: float) -> bool:
        is_chosen = self._rng.random() < chance
        if is_chosen:
            self.features.append(f"{key}: {feature}")
        return is_chosen
