"""The keys that pyswarm's clients use in the calls for containers and images, which a node's engine serves."""

from typing import TypedDict

Identified = TypedDict("Identified", {"Id": str})
Container = TypedDict("Container", {"Names": list[str]})
ContainerState = TypedDict("ContainerState", {"Pid": int, "Running": bool})
ContainerDetails = TypedDict("ContainerDetails", {"Id": str, "State": ContainerState})
MountPoint = TypedDict("MountPoint", {"Type": str, "Destination": str})
HostConfig = TypedDict("HostConfig", {"Tmpfs": dict[str, str] | None}, total=False)
ContainerMounts = TypedDict("ContainerMounts", {"Mounts": list[MountPoint] | None, "HostConfig": HostConfig})
SwarmContainer = TypedDict("SwarmContainer", {"TaskID": str, "Service": str, "State": str})
EngineImage = TypedDict("EngineImage", {"Id": str, "RepoTags": list[str], "RepoDigests": list[str]})
Exec = TypedDict("Exec", {"Running": bool, "ExitCode": int | None})
PathStat = TypedDict("PathStat", {"mode": int, "linkTarget": str}, total=False)
