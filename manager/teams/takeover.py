"""Finds the existing objects that prevent the creation or change of a team."""

from collections.abc import Iterator
from dataclasses import replace

from core.model import BackupTarget, Image, Router, ServiceSpec, TeamSpec, Volume
from core.settings.label_families import quoted
from core.settings.labels import STACK
from core.settings.teams import is_own
from manager.rules.nodes import hostname_of
from manager.rules.tasks import is_live
from manager.rules.team_references import NamedObject
from manager.rules.team_rules import Rules, taken_from
from manager.rules.teams import suits_team
from manager.state.store import View
from manager.teams.policy import Named, named_by, rules_of_object


class Takeover:
    """The change of a team's spec from `former`, which is empty for a new team, to `team`.

    Objects that the team gains must obey its policy. Those that it had before may break a stricter policy.
    """

    def __init__(self, view: View, team: TeamSpec, former: TeamSpec) -> None:
        self._view = view
        self._team = team
        self._former = former
        self._rules = Rules(view, team)

    def obstacles(self) -> list[str]:
        """Return the reasons against the change, each once."""
        found = [
            *self._of_services(),
            *self._of_other_objects(),
            *self._of_cluster_settings(),
            *self._of_stored_volumes(),
            *self._of_local_volumes(),
        ]
        return list(dict.fromkeys(found))

    def _owns(self, name: str) -> bool:
        return is_own(self._team, name)

    def _gains(self, name: str) -> bool:
        return self._owns(name) and not is_own(self._former, name)

    def _gets_new_constraints(self, name: str) -> bool:
        if self._team.constraints != self._former.constraints:
            return self._owns(name)
        return self._gains(name)

    def _of_services(self) -> Iterator[str]:
        has_node = any(suits_team(self._team, node) for node in self._view.nodes())
        for service in self._view.services():
            live = filter(is_live, self._view.tasks_of_service(service.id))
            running_specs = {task.spec_version: task.spec for task in live}
            if running_specs and not has_node and self._gets_new_constraints(service.spec.name):
                yield f"its services would stop, because no node satisfies {', '.join(self._team.constraints)}"
            yield from self._of_service(service.spec)
            for task_spec in running_specs.values():
                yield from self._of_service(replace(service.spec, task=task_spec))

    def _of_service(self, spec: ServiceSpec) -> Iterator[str]:
        if self._gains(spec.name):
            for text in self._rules.of_service(spec):
                yield f"service {spec.name}: {text}"
        elif not self._owns(spec.name):
            yield from self._of_foreign_service(spec)

    def _of_foreign_service(self, spec: ServiceSpec) -> Iterator[str]:
        """Yield what a service outside the team would use of the team, unless it did so before the change."""
        taken_before: set[str] = set()
        if not is_own(self._former, spec.name):
            taken_before.update(taken_from(self._former, spec))
        for used in taken_from(self._team, spec):
            if used not in taken_before:
                yield f"service {spec.name} uses {used}"

    def _of_other_objects(self) -> Iterator[str]:
        specs: list[Named] = [network.spec for network in self._view.networks() if not network.removed]
        specs += [secret.spec for secret in self._view.secrets()]
        specs += [config.spec for config in self._view.configs()]
        specs += [image.spec for image in self._view.all(Image)]
        for spec in specs:
            stack = spec.labels.get(STACK, "")
            if self._gains(spec.name):
                for text in rules_of_object(self._rules, spec):
                    yield f"{spec.name}: {text}"
            elif not self._owns(spec.name) and self._gains(stack):
                yield f"{spec.name} is in the stack {quoted(stack)}, but its name is not: remove it"

    def _of_cluster_settings(self) -> Iterator[str]:
        used: list[NamedObject] = []
        for target in self._view.all(BackupTarget):
            used += named_by(target.spec)
        for router in self._view.all(Router):
            used += named_by(router.spec)
        for noun, name in used:
            if self._owns(name):
                yield f"a backup target or the router uses the {noun} {name}: give it one with another name"

    def _of_stored_volumes(self) -> Iterator[str]:
        for volume in self._view.all(Volume):
            name = volume.spec.name
            if not self._owns(name):
                continue
            if self._gains(name):
                for text in self._rules.of_volume(volume.labels):
                    yield f"volume {name}: {text}"
            home = self._view.node(volume.node_id)
            if home is None or suits_team(self._team, home):
                continue
            # The volume's tasks would stop, or start elsewhere without their data.
            if self._gains(name) or suits_team(self._former, home):
                move = f"pyswarm volume move --to NODE {name}"
                yield f"volume {name} is on {hostname_of(home)}, outside the constraints: use `{move}`"

    def _of_local_volumes(self) -> Iterator[str]:
        for node in self._view.nodes():
            if node.volumes is None:
                continue
            for local in node.volumes.volumes:
                if local.options and self._gains(local.name):
                    yield f"volume {local.name} on {hostname_of(node)} has a driver or driver options: remove it"
