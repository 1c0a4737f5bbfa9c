"""The table of control calls: when each call is retried, and the types of its request and answer."""

from manager.control.api import ControlApi as Api
from manager.control.forwarding import Call, LeaderCall, Retry
from proto import control_pb2 as pb
from proto import dispatcher_pb2
from proto import model_pb2 as model

READ, WRITE, REPEATABLE = Retry.READ, Retry.WRITE, Retry.REPEATABLE_WRITE


class LeaderCalls:
    """The methods of LeaderApi, except `logs`.

    Each is forwarded to the leader by an RPC, which has the same name unless `rpc` is given.
    """

    update_cluster = LeaderCall(Api.update_cluster, WRITE, pb.UpdateClusterRequest, model.Cluster)
    list_nodes = LeaderCall(Api.list_nodes, READ, pb.ListRequest, pb.ListNodesResponse)
    get_node = LeaderCall(Api.get_node, READ, pb.GetRequest, model.Node)
    update_node = LeaderCall(Api.update_node, WRITE, pb.UpdateNodeRequest, model.Node)
    remove_node = LeaderCall(Api.remove_node, WRITE, pb.RemoveNodeRequest, pb.Empty)
    create_service = LeaderCall(Api.create_service, REPEATABLE, pb.CreateServiceRequest, model.Service)
    update_service = LeaderCall(Api.update_service, WRITE, pb.UpdateServiceRequest, model.Service, rollback=False)
    rollback_service = LeaderCall(
        Api.rollback_service, WRITE, pb.UpdateServiceRequest, model.Service, rpc="UpdateService", rollback=True
    )
    promote_service = LeaderCall(Api.promote_service, WRITE, pb.PromoteServiceRequest, model.Service)
    rebalance_service = LeaderCall(Api.rebalance_service, WRITE, pb.RebalanceServiceRequest, model.Service)
    remove_service = LeaderCall(Api.remove_service, WRITE, pb.RemoveServiceRequest, pb.Empty)
    dry_run_service = LeaderCall(Api.dry_run_service, READ, pb.DryRunServiceRequest, model.Explanation)
    explain_service = LeaderCall(Api.explain_service, READ, pb.GetRequest, model.Explanation)
    explain_task = LeaderCall(Api.explain_task, READ, pb.GetRequest, model.Explanation)
    routing_status = LeaderCall(
        Api.routing_status, READ, pb.RoutingStatusRequest, dispatcher_pb2.RoutingStatus, rpc="GetRoutingStatus"
    )
    autoscale_status = LeaderCall(
        Api.autoscale_status, READ, pb.AutoscaleStatusRequest, pb.AutoscaleStatusList, rpc="GetAutoscaleStatus"
    )
    create_secret_or_config = LeaderCall(
        Api.create_secret_or_config, REPEATABLE, pb.CreateDependencyRequest, pb.ObjectId, rpc="CreateDependency"
    )
    update_secret_or_config = LeaderCall(
        Api.update_secret_or_config, WRITE, pb.UpdateDependencyRequest, pb.Empty, rpc="UpdateDependency"
    )
    add_secret_or_config_version = LeaderCall(
        Api.add_secret_or_config_version,
        REPEATABLE,
        pb.AddDependencyVersionRequest,
        pb.ObjectId,
        rpc="AddDependencyVersion",
    )
    remove_secret_or_config = LeaderCall(
        Api.remove_secret_or_config, WRITE, pb.DependencyRef, pb.Empty, rpc="RemoveDependency"
    )
    create_network = LeaderCall(Api.create_network, REPEATABLE, pb.CreateNetworkRequest, model.Network)
    remove_network = LeaderCall(Api.remove_network, WRITE, pb.GetRequest, pb.Empty)
    create_object = LeaderCall(Api.create_object, REPEATABLE, pb.CreateObjectRequest, pb.ObjectId)
    update_object = LeaderCall(Api.update_object, WRITE, pb.UpdateObjectRequest, pb.Empty)
    change_tokens = LeaderCall(Api.change_tokens, WRITE, pb.ChangeTokensRequest, pb.Empty)
    remove_object = LeaderCall(Api.remove_object, WRITE, pb.RemoveObjectRequest, pb.Empty)
    command_volume = LeaderCall(Api.command_volume, WRITE, pb.CommandVolumeRequest, pb.Empty)
    request_run = LeaderCall(Api.request_run, REPEATABLE, pb.RequestRunRequest, pb.Empty)
    add_image = LeaderCall(Api.add_image, REPEATABLE, pb.AddImageRequest, model.AddedImage)
    tag_image = LeaderCall(Api.tag_image, REPEATABLE, pb.TagImageRequest, pb.Empty)
    remove_image = LeaderCall(Api.remove_image, WRITE, pb.GetRequest, pb.Empty)
    prune_images = LeaderCall(Api.prune_images, WRITE, pb.PruneImagesRequest, pb.ImageList)
    update_router = LeaderCall(Api.update_router, WRITE, pb.UpdateRouterRequest, pb.Empty)
    submit_release = LeaderCall(Api.submit_release, REPEATABLE, pb.SubmitReleaseRequest, model.ReleaseResult)
    set_stopped = LeaderCall(Api.set_stopped, REPEATABLE, pb.SetStoppedRequest, pb.Empty)
    cancel_release = LeaderCall(Api.cancel_release, WRITE, pb.CancelReleaseRequest, model.Release)
    change_environment = LeaderCall(Api.change_environment, WRITE, pb.ChangeEnvironmentRequest, pb.Empty)
    set_maintenance = LeaderCall(Api.set_maintenance, REPEATABLE, pb.SetMaintenanceRequest, pb.Empty)
    check_router_image = LeaderCall(Api.check_router_image, READ, pb.Empty, pb.Empty)
    invite_node = LeaderCall(Api.invite_node, READ, pb.InviteNodeRequest, pb.Empty)


class AllCalls(LeaderCalls):
    """The methods of ControlApi, except `watch`, `logs`, and the generic `list_objects` and `get_object`.

    The calls that this class adds are not forwarded. Every manager answers them from its own store.
    """

    get_cluster = Call(Api.get_cluster, READ)
    get_unlock_key = Call(Api.get_unlock_key, READ)
    list_services = Call(Api.list_services, READ)
    get_service = Call(Api.get_service, READ)
    service_findings = Call(Api.service_findings, READ)
    service_statuses = Call(Api.service_statuses, READ)
    object_findings = Call(Api.object_findings, READ)
    risks = Call(Api.risks, READ)
    task_findings = Call(Api.task_findings, READ)
    read_state = Call(Api.read_state, READ)
    check_kind = Call(Api.check_kind, READ)
    check_stack_routes = Call(Api.check_stack_routes, READ)
    has_data = Call(Api.has_data, READ)
    list_tasks = Call(Api.list_tasks, READ)
    changes_since = Call(Api.changes_since, READ)
    complete_since = Call(Api.complete_since, READ)


LIST_OWN_NODES = Call(Api.list_nodes, READ)
GET_OWN_NODE = Call(Api.get_node, READ)
"""These calls do the same as `list_nodes` and `get_node`, but this manager answers them itself. The responses
show which managers this manager can reach."""

LEADER_CALLS = [call for call in vars(LeaderCalls).values() if isinstance(call, LeaderCall)]
