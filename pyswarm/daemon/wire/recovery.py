"""The request for the recovery of a cluster from a backup target, and its plan."""

from core.model import HostPath, Image
from core.settings.routes import is_router
from manager.rules.bindings import unbound_volumes
from manager.rules.nodes import hostname_of
from manager.storage.volumes.commands import check_url
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.node_api import RecoveryPlan, RecoveryRequest
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import optional_time


def read_recovery(body: object) -> RecoveryRequest:
    fields = Fields(body)
    request = RecoveryRequest(
        url=fields.text("URL"),
        credentials=fields.text("Credentials").encode(),
        snapshot=fields.text("Snapshot"),
        is_trial=fields.flag("Trial"),
        with_volumes=not fields.flag("WithoutVolumes"),
        listen_addr=fields.text("ListenAddr"),
        advertise_addr=fields.text("AdvertiseAddr"),
    )
    fields.refuse_others()
    check_url(request.url)
    return request


def show_plan(plan: RecoveryPlan) -> api.RecoveryPlan:
    view = plan.view
    return {
        "ClusterID": plan.snapshot.tag,
        "Snapshot": plan.snapshot.id,
        "At": optional_time(plan.snapshot.at) or "",
        "Nodes": sorted(map(hostname_of, view.nodes())),
        "Services": sorted(item.spec.name for item in view.services() if not is_router(item.spec.task)),
        "Images": sum(bool(image.pushed_at) for image in view.all(Image)),
        "Folders": sorted(path.spec.name for path in view.all(HostPath) if path.is_home and not path.state.is_network),
        "Volumes": [
            {
                "Name": item.volume.spec.name,
                "Hostname": item.volume.hostname,
                "Size": item.snapshots[-1].size if item.snapshots else 0,
                "Error": item.error,
                **omit_zero(At=optional_time(item.snapshots[-1].at if item.snapshots else 0)),
            }
            for item in plan.volumes
        ],
        "UnboundVolumes": unbound_volumes(view),
        "Answering": list(plan.answering),
    }
