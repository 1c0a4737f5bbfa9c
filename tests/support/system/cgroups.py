"""Shell commands that protect the host's cgroups from systemd in containers."""


def occupy_controllers(folder: str) -> str:
    """Return commands that mount a tmpfs in `folder` for each cgroup v1 controller that is missing there.

    systemd in a container would mount the controllers that the host has not mounted. Then the host's engines
    would no longer notice that a container runs out of memory. systemd skips a controller if its folder is a mount
    point already.
    """
    return f"""
    for group in hugetlb net_cls,net_prio perf_event; do
        [ -e "{folder}/$group" ] || {{ mkdir "{folder}/$group" && mount -t tmpfs tmpfs "{folder}/$group"; }}
    done
"""


SEPARATE_CONTROLLERS = f"""
if [ ! -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir /run/cgroup
    mount -t tmpfs -o mode=755 tmpfs /run/cgroup
    for group in /sys/fs/cgroup/*; do
        mkdir "/run/cgroup/${{group##*/}}"
        mount --bind "$group" "/run/cgroup/${{group##*/}}"
    done
    {occupy_controllers("/run/cgroup")}
    mount --rbind /run/cgroup /sys/fs/cgroup
fi
"""
"""Replaces /sys/fs/cgroup in a mount namespace by a separate folder, so that containers there cannot change the host's
folder."""
