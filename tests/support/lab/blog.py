"""Uses examples/blog like a person with a browser."""

import re
import socket
import ssl
from urllib.request import urlopen

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from pyswarm.tools.dev import Host

BLOG = "https://blog.test"
PASSWORD = "correct horse battery staple"
POST = "Written through one node"


class Node(AbstractResolver):
    """Resolves every name to the address of the node `self.host`. Tests may replace this node."""

    def __init__(self, host: Host) -> None:
        self.host = host

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        address = self.host.address
        return [ResolveResult(hostname=host, host=address, port=port, family=family, proto=0, flags=0)]

    async def close(self) -> None:
        pass


class Browser:
    """Requests pages of the blog through its route. `root` is the certificate of the cluster's authority.

    Without `root`, it uses the published port.
    """

    def __init__(self, host: Host, root: str | None = None) -> None:
        self.node, trust = Node(host), ssl.create_default_context(cadata=root)
        url = BLOG if root else "http://blog.test:8080"
        connector = aiohttp.TCPConnector(resolver=self.node, use_dns_cache=False, force_close=True, ssl=trust)
        self.session = aiohttp.ClientSession(url, connector=connector, timeout=aiohttp.ClientTimeout(60))

    async def get(self, path: str) -> str:
        async with self.session.get(path) as response:
            return await response.text()

    async def post(self, path: str, form: dict[str, str], **headers: str) -> str:
        async with self.session.post(path, data=form, headers=headers) as response:
            return await response.text()


def has_database(host: Host) -> bool:
    try:
        with urlopen(f"http://{host.address}:8080/wp-admin/install.php", timeout=30) as page:
            return b"Site Title" in page.read()
    except OSError:
        return False


async def write_post(browser: Browser, hosts: list[Host]) -> str:
    """Install the blog, log in, and return the path of a new post."""
    site = {"weblog_title": "Five hosts", "user_name": "ada", "admin_email": "ada@blog.example"}
    password = {"admin_password": PASSWORD, "admin_password2": PASSWORD}
    assert "Success!" in await browser.post("/wp-admin/install.php?step=2", site | password)
    await browser.get("/wp-login.php")
    login = {"log": "ada", "pwd": PASSWORD, "testcookie": "1"}
    assert "Dashboard" in await browser.post("/wp-login.php", login)
    for browser.node.host in hosts:  # both replicas accept the login
        assert "Dashboard" in await browser.get("/wp-admin/")
    nonce = await browser.get("/wp-admin/admin-ajax.php?action=rest-nonce")
    post = {"title": "Hello", "content": POST, "status": "publish"}
    created = await browser.post("/?rest_route=/wp/v2/posts", post, **{"X-WP-Nonce": nonce})
    return "/?p=" + re.search(r'"id":(\d+)', created)[1]
