"""Serves the manual of this installation, so that links to it match the version and need no other host."""

import asyncio
import html
import posixpath
import re
from collections.abc import Mapping
from functools import cache

from aiohttp import web
from markdown import markdown
from markdown.extensions.fenced_code import FencedCodeExtension
from markdown.extensions.tables import TableExtension
from markdown.extensions.toc import TocExtension

from pyswarm.common.manual import manual_files

_PICTURES = {".svg": "image/svg+xml", ".png": "image/png"}
_PICTURE_POLICY = {"Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"}
"""The drawings have their colours in a style element."""
_RELATIVE_LINK = re.compile(r'<a href="([^":#]+)(?:#[^"]*)?"')
_PAGE = """<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width">
    <title>{title} · pyswarm</title>
    <link rel="icon" href="/static/icon.svg">
    <link rel="stylesheet" href="/static/style.css">
    <script src="/static/theme.js"></script>
  </head>
  <body>
    <main class="manual">
      <nav aria-label="Pages"><a href="/">Dashboard</a> <a href="/docs/contents.md">Contents</a></nav>
      {content}
    </main>
  </body>
</html>
"""


async def send_manual(request: web.Request) -> web.Response:
    """Respond with the page or picture whose name is the request's path, such as `/docs/guides/failover.md`."""
    name = request.path.removeprefix("/")
    content = manual_contents().get(name)
    suffix = posixpath.splitext(name)[1]
    if content is not None and suffix == ".md":
        return web.Response(text=await asyncio.to_thread(page_of, name), content_type="text/html")
    if content is not None and suffix in _PICTURES:
        return web.Response(body=content, content_type=_PICTURES[suffix], headers=_PICTURE_POLICY)
    raise web.HTTPNotFound


@cache
def manual_contents() -> Mapping[str, bytes]:
    """Read all files of the manual, which have about 1 MB."""
    return {name: file.read_bytes() for name, file in manual_files().items()}


@cache
def page_of(name: str) -> str:
    """Return a page as HTML. Links to files outside the manual, such as the examples, become text."""

    def checked(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(name), link[1]))
        return link[0] if target in manual_files() else "<a"

    source = manual_contents()[name].decode()
    # The pages' policy forbids the attribute `style`, with which columns are aligned by default.
    tables = TableExtension(use_align_attribute=True)
    content = markdown(source, extensions=[tables, TocExtension(), FencedCodeExtension()])
    title = source.partition("\n")[0].lstrip("# ")
    return _PAGE.format(title=html.escape(title), content=_RELATIVE_LINK.sub(checked, content))
