"""The union of all kinds of stored objects."""

from core.model.backups import BackupTarget
from core.model.certificates import Certificate
from core.model.cluster import Cluster
from core.model.environments import Environment
from core.model.images import Image
from core.model.network import AttachedContainer, Network
from core.model.node import Node
from core.model.notifiers import Notifier
from core.model.paths import HostPath
from core.model.releases import Release
from core.model.router_settings import Router
from core.model.secrets_and_configs import Config, Secret
from core.model.service import Service
from core.model.task import Task
from core.model.teams import Gateway, Team, User
from core.model.volumes import Volume

StoreObject = (
    Cluster
    | Node
    | Service
    | Task
    | Secret
    | Config
    | Network
    | AttachedContainer
    | Volume
    | BackupTarget
    | Image
    | HostPath
    | Router
    | Certificate
    | Release
    | Notifier
    | Team
    | User
    | Gateway
    | Environment
)
