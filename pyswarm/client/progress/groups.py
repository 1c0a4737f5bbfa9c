"""The progress of a main service together with its sidecars. This module does no I/O."""

from collections.abc import Mapping
from dataclasses import replace

from pyswarm.client.connection import Json
from pyswarm.client.progress.report import VERIFY, Line, Report
from pyswarm.client.workloads import main_of


def with_count_of_main(service: Json, services: Mapping[str, Json]) -> Json:
    """Return a sidecar with the number of replicas of its main service in `services`, and other services unchanged."""
    main = services.get(main_of(service["Spec"]))
    if main is None or main["Spec"]["Mode"].keys() != service["Spec"]["Mode"].keys():
        return service
    return {**service, "Spec": {**service["Spec"], "Mode": main["Spec"]["Mode"]}}


def group_report(own: Report, others: Mapping[str, Report]) -> Report:
    """Return one service's report, with a line for each other member of its group. It is done when all are."""
    done = own.done and all(report.done for report in others.values())
    errors = [own.error, *(f"{name}: {report.error}" for name, report in others.items() if report.error)]
    lines = [line for line in own.lines if line.label != VERIFY]
    lines += [Line(name, report.summary) for name, report in others.items() if report.summary]
    lines += [line for line in own.lines if line.label == VERIFY and (done or not own.done)]
    return replace(own, lines=lines, done=done, error=next(filter(None, errors), ""))
