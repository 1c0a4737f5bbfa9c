"""Checks of specs that do not depend on the state of the cluster.

Every function raises InvalidArgument for an invalid value, and ResourceExhausted for a spec that is too large.
"""

from manager.validation.cluster import validate_cluster_spec, validate_node_spec
from manager.validation.network import validate_address_pools, validate_network_spec
from manager.validation.secrets_and_configs import (
    validate_data,
    validate_labels,
    validate_secret_or_config_spec,
)
from manager.validation.service import validate_service_spec

__all__ = [
    "validate_address_pools",
    "validate_cluster_spec",
    "validate_data",
    "validate_labels",
    "validate_network_spec",
    "validate_node_spec",
    "validate_secret_or_config_spec",
    "validate_service_spec",
]
