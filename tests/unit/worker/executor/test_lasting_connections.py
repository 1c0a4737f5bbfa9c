"""Which connections count as lasting."""

from core.linux.tcp_connections import Connection
from worker.executor.lasting_connections import LASTING, REMEMBERED, LastingConnections


def connection(client_port: int, idle: float = 0.0, address: str = "10.0.0.2") -> Connection:
    return Connection(1884, idle, idle, True, 10, False, client_address=address, client_port=client_port)


def test_short_connections_and_those_of_the_task_itself_do_not_count():
    connections = LastingConnections([], 0)
    for second in range(60):
        assert connections.ports([connection(second), connection(1, second, "127.0.0.1")], second) == []


def test_idle_connection_counts_at_once_and_a_busy_one_when_it_is_seen_again():
    assert LastingConnections([], 0).ports([connection(1, idle=LASTING)], 0) == [1884]
    connections = LastingConnections([], 0)
    assert [connections.ports([connection(1)], now) for now in (0, LASTING)] == [[], [1884]]


def test_port_counts_for_a_while_after_its_last_client_also_for_a_restarted_daemon():
    connections = LastingConnections([1884], 0)
    assert [connections.ports([], now) for now in (REMEMBERED - 1, REMEMBERED)] == [[1884], []]
