"""Keeps the packet filter's table that responds to the probes of other nodes."""

from contextlib import suppress

from core.errors import FailedPrecondition
from core.linux.filter_tables import FilterTables
from core.linux.host_changes import HostChanges
from core.linux.nftables import Nftables
from core.logs import logger
from worker.network.peers.frames import TABLE, Device, response_table

log = logger("worker.network")


class Responder:
    """All methods block."""

    def __init__(self, nftables: Nftables) -> None:
        self.works = True
        """The first value is a guess, which is right for most kernels."""
        self._tables = FilterTables(nftables)
        self._devices: tuple[Device, ...] = ()

    def apply(self, devices: tuple[Device, ...], tasks: int) -> None:
        if devices != self._devices:
            self._tables.check()  # the kernel removes the chain of a removed device, or its hook
        self._devices = devices
        try:
            self._tables.apply([response_table(devices, tasks)])
            self.works = True
        except FailedPrecondition as error:
            log.warning("this node does not respond to probes", reason=error.message)
            self.works = False

    def repair(self, changes: HostChanges) -> bool:
        """Replace the table if another program may have changed it. Return whether it certainly has."""
        with suppress(FailedPrecondition):  # a device was removed, and its successor needs a new table anyway
            return self._tables.repair(changes)
        return False

    def remove(self) -> None:
        with suppress(FailedPrecondition):  # the kernel does not support the table
            self._tables.remove([TABLE])
