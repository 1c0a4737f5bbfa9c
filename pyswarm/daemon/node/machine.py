"""Identifies the machine by its hardware, which a copy of its disk lacks."""

import json
from dataclasses import asdict, dataclass, replace
from hashlib import sha256
from pathlib import Path

from core.files import replace_private_file

_SYS = Path("/sys/class")
_CARDS = ("eth", "en", "wl")
"""The names of network cards begin like this. Other interfaces come and go, or have their addresses from the disk."""
_RANDOM_ADDRESS = "1"
"""The `addr_assign_type` of an address that changes at each boot."""


@dataclass(frozen=True)
class Machine:
    id: str
    """Stays the same if a network card is added or removed. Empty if nothing is known about the hardware."""
    uuid: str
    """From the firmware; empty if it has none."""
    mac_addresses: tuple[str, ...]
    is_clone: bool = False
    """Whether the leader has found that another machine runs this node."""

    def has_hardware_of(self, other: Machine) -> bool:
        if self.uuid != other.uuid:
            return False
        if not self.mac_addresses or not other.mac_addresses:
            return True
        return not set(self.mac_addresses).isdisjoint(other.mac_addresses)


def this_machine(file: Path) -> Machine:
    """Return the present hardware, with what still applies of the machine that is saved in `file`."""
    present = read_hardware()
    saved = load_machine(file)
    if saved is None:
        return present
    keeps_id = bool(saved.id) and present.has_hardware_of(saved)
    return replace(present, id=saved.id if keeps_id else present.id, is_clone=saved.is_clone)


def load_machine(file: Path) -> Machine | None:
    """Return the machine on which the node has last started; None if the file is missing or damaged."""
    try:
        fields = json.loads(file.read_text())
        return Machine(str(fields["id"]), fields["uuid"], tuple(fields["mac_addresses"]), bool(fields["is_clone"]))
    except OSError, ValueError, TypeError, KeyError:
        return None


def save_machine(file: Path, machine: Machine) -> None:
    """Save the machine durably. Raises OSError."""
    if machine != load_machine(file):
        replace_private_file(file, json.dumps(asdict(machine)).encode())


def read_hardware() -> Machine:
    uuid = _read(_SYS / "dmi/id/product_uuid").lower()
    cards = [card for card in _SYS.glob("net/*") if card.name.startswith(_CARDS)]
    lasting = {_read(card / "address") for card in cards if _read(card / "addr_assign_type") != _RANDOM_ADDRESS}
    addresses = tuple(sorted(lasting - {""}))
    known = "".join((uuid, *addresses))
    return Machine(sha256(known.encode()).hexdigest()[:32] if known else "", uuid, addresses)


def _read(file: Path) -> str:
    try:
        return file.read_text().strip()
    except OSError:
        return ""
