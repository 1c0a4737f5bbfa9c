"""Which changes of the hardware make another machine."""

import pytest

from pyswarm.daemon.node import machine

HARDWARE = {"dmi/id/product_uuid": "A", "net/eth0/address": "02:01", "net/docker0/address": "02:42"}


@pytest.mark.parametrize(
    ("change", "is_same"),
    [
        ({"net/ens4/address": "02:02"}, True),
        ({"net/docker0/address": "02:43"}, True),
        ({"net/eth0/address": "02:02", "net/eth0/addr_assign_type": "1"}, True),
        ({"dmi/id/product_uuid": "a"}, True),
        ({"net/eth0/address": "02:02"}, False),
        ({"dmi/id/product_uuid": "B"}, False),
    ],
)
def test_id_changes_only_with_the_firmware_or_all_network_cards(tmp_path, monkeypatch, change, is_same):
    monkeypatch.setattr(machine, "_SYS", tmp_path)
    file = tmp_path / "machine.json"
    file.write_text("damaged")

    def boot(values):
        for name, value in values.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(value)
        found = machine.this_machine(file)
        machine.save_machine(file, found)
        return found.id

    assert (boot(HARDWARE) == boot(change)) is is_same
