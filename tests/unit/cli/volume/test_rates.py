"""The rates below the bars of moves, restores and backups."""

from pyswarm.cli.output.progress import PlainLines
from pyswarm.cli.volume.rates import Rates
from pyswarm.client.progress.report import Line


def bar(kibibytes: int) -> list[Line]:
    return [Line("data", "copying"), Line("copied", "", kibibytes << 10, 1 << 30)]


def test_log_gets_the_rate_twice_a_minute():
    rates, display = Rates(), PlainLines()
    log = "".join(display.text_of(rates.added(bar(100 + 2 * now), now)) for now in range(60))
    assert log.splitlines() == ["data: copying", "copied at: 2KiB/s, 106KiB so far", "copied at: 2KiB/s, 166KiB so far"]


def test_repeated_copy_has_its_own_rate():
    rates = Rates()
    rates.added(bar(0), 0)
    assert rates.added(bar(1000), 10)[-1].text == "100KiB/s"
    rates.added([Line("data", "waiting")], 11)
    rates.added(bar(0), 100)
    assert rates.added(bar(10), 110)[-1].text == "1KiB/s"
