"""Packet filter tables are changed with as few commands as possible, and repaired if other programs change them."""

from collections.abc import Iterator

import pytest

from core.errors import FailedPrecondition
from core.linux.filter_tables import FilterTables, Table, changes, replacement
from core.linux.host_changes import HostChanges
from core.linux.nftables import Nftables
from tests.support.system.namespaces import Namespace


def table(**services: str) -> Table:
    """Return a table that accepts or drops TCP ports. Each of `services` is a port and its verdict."""
    return Table(
        name="inet test",
        sets={"ports": "map { type inet_service : verdict; }"},
        hooks={"entry": "type filter hook input priority 0;"},
        chains={"entry": ("tcp dport vmap @ports",), **{name: (item.split()[1],) for name, item in services.items()}},
        elements={"ports": {item.split()[0]: f"jump {name}" for name, item in services.items()}},
    )


def test_equal_tables_need_no_commands() -> None:
    assert changes(table(web="80 accept"), table(web="80 accept")) == ""


def test_commands_contain_only_the_differences() -> None:
    old, new = table(web="80 accept", db="5432 accept"), table(web="80 accept", db="5432 drop")
    assert changes(old, new) == "flush chain inet test db\nadd rule inet test db drop"


@pytest.mark.root
class TestKernel:
    """Each test changes the packet filter of its own network namespace."""

    @pytest.fixture
    def host(self) -> Iterator[Namespace]:
        host = Namespace("filter")
        yield host
        host.close()

    @pytest.fixture
    def nftables(self, host: Namespace) -> Iterator[Nftables]:
        opened = host.call(Nftables)
        yield opened
        host.call(opened.close)

    def test_command_after_close_is_refused(self, host: Namespace, nftables: Nftables) -> None:
        host.call(nftables.close)
        with pytest.raises(FailedPrecondition, match="closed"):
            host.call(nftables.run, "list tables")

    def test_changed_table_equals_a_newly_created_one(self, host: Namespace, nftables: Nftables) -> None:
        tables = FilterTables(nftables)
        steps = [table(web="80 accept"), table(web="81 drop", db="5432 accept"), table(db="5433 accept"), table()]
        for step in steps:
            host.call(tables.apply, [step])
            changed = host.call(nftables.run, "list table inet test")
            host.call(nftables.run, replacement(step))
            assert sorted(host.call(nftables.run, "list table inet test").split("\n")) == sorted(changed.split("\n"))

    def test_table_that_another_program_has_changed_is_replaced(self, host: Namespace, nftables: Nftables) -> None:
        tables = FilterTables(nftables)
        host.call(tables.apply, [table(web="80 accept")])
        wanted = host.call(nftables.run, "list table inet test")
        for damage in ("flush chain inet test web", "delete table inet test"):
            host.call(nftables.run, damage)
            host.call(tables.check)
            host.call(tables.apply, [table(web="80 accept")])
            assert host.call(nftables.run, "list table inet test") == wanted

    def test_repair_after_lost_events_replaces_only_a_damaged_table(self, host: Namespace, nftables: Nftables) -> None:
        tables, lost = FilterTables(nftables), HostChanges(is_incomplete=True)
        host.call(tables.apply, [table(web="80 accept")])
        wanted = host.call(nftables.run, "list table inet test")
        assert not host.call(tables.repair, lost)
        for damage in ("flush chain inet test web", "flush ruleset"):
            host.call(nftables.run, damage)
            assert host.call(tables.repair, lost)
            assert host.call(nftables.run, "list table inet test") == wanted
        host.call(tables.apply, [table(web="81 accept")])
        assert not host.call(tables.repair, lost)

    def test_removed_tables_can_be_applied_again(self, host: Namespace, nftables: Nftables) -> None:
        tables = FilterTables(nftables)
        for _ in range(2):
            host.call(tables.apply, [table(web="80 accept")])
            host.call(tables.remove, ["inet test"])
            assert host.call(nftables.run, "list tables") == ""

    def test_old_table_is_kept_if_the_new_one_is_refused(self, host: Namespace, nftables: Nftables) -> None:
        tables = FilterTables(nftables)
        host.call(tables.apply, [table(web="80 accept")])
        with pytest.raises(FailedPrecondition, match=r"nftables: .*syntax error"):
            host.call(tables.apply, [table(web="80 nonsense")])
        assert "accept" in host.call(nftables.run, "list table inet test")
