"""Shows a sidecar with the numbers of its main service."""

from dataclasses import replace

from aiohttp import web

from core.model import Service
from manager.rules.sidecars import is_sidecar, main_of
from pyswarm.daemon.http.request import node_of


def with_main_counts(request: web.Request, service: Service) -> Service:
    """Return a sidecar with the replicas, completions and run of its main service; any other service unchanged.

    A sidecar's own numbers have no effect. Docker's commands would wait forever until the tasks match them.
    """
    view = node_of(request).view() if is_sidecar(service) else None
    main = main_of(view, service) if view is not None else None
    if main is None or main.spec.mode is not service.spec.mode:
        return service
    spec = replace(
        service.spec,
        replicas=main.spec.replicas,
        max_concurrent=main.spec.max_concurrent,
        total_completions=main.spec.total_completions,
    )
    return replace(service, spec=spec, job_status=main.job_status)
