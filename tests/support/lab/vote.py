"""Uses examples/vote like a person with a browser."""

from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from tests.support.waiting import wait_for

VOTE, RESULT = 8081, 8082


class Voter:
    """A person whose browser keeps the cookie of the page, and sends it to every node."""

    def __init__(self) -> None:
        self._cookie = ""

    def vote(self, address: str, choice: str) -> None:
        form = urlencode({"vote": choice}).encode()
        with urlopen(Request(f"http://{address}:{VOTE}/", form, {"Cookie": self._cookie}), timeout=30) as page:
            assert f"You voted for {choice}." in page.read().decode()
            self._cookie = page.headers["Set-Cookie"].partition(";")[0]


def wait_for_result(address: str, result: str) -> None:
    def read() -> bool:
        try:
            with urlopen(f"http://{address}:{RESULT}/", timeout=10) as page:
                return result in page.read().decode()
        except URLError, ConnectionError, TimeoutError:
            return False

    wait_for(f"{address} shows {result!r}", read)
