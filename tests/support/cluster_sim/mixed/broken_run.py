"""Seeds in which most releases fail the visitors' requests, beside other mistakes, added services and delays."""

from random import Random

from tests.support.cluster_sim.mixed.mistakes import with_mistake
from tests.support.cluster_sim.mixed.project import Project, Table
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.specs import GOOD_IMAGES, PORT, Image


class CarefulProject(Project):
    """Some servers are updated one task at a time, with a delay."""

    def _add_server(self, key: str, replicas: int) -> Table:
        service = super()._add_server(key, replicas)
        if key in ("web", "api") and self._has(key, "a delay", 0.4):
            service["deploy"]["update_config"] = {"parallelism": 1, "delay": "45s"}
        return service


class BrokenSimulation(MixedSimulation):
    PROJECT = CarefulProject

    def _deploy_first_version(self) -> None:
        super()._deploy_first_version()
        self._world.run(30)  # the leader learns the paths

    def _begin_release(self) -> None:
        self._act(self.deploy_broken if self._rng.random() < 0.7 else self._developers.deploy)

    def deploy_broken(self) -> None:
        self._developers.deploy_with(self._break)

    def _break(self, services: dict[str, Table]) -> str:
        rng: Random = self._rng
        key = rng.choice([key for key in ("web", "api") if key in services])
        image = rng.choice((Image.ERRORS, Image.ERRORS, Image.HANGING))
        services[key] = services[key] | {"image": f"{image}:1"}
        remarks = [f"{key} has the image {image}"]
        if rng.random() < 0.4:
            added = {"image": f"{rng.choice(GOOD_IMAGES)}:added", "environment": {"VERSION": "1"}}
            services["added"] = added | ({"expose": [PORT]} if rng.random() < 0.5 else {})
            remarks.append("a service is added")
        other = "added" if "added" in services else rng.choice(list(services))
        if other != key and rng.random() < 0.6:
            mistake, services[other] = with_mistake(rng, other, services[other])
            remarks.append(f"{other} has {mistake}")
        return ", and ".join(remarks)
