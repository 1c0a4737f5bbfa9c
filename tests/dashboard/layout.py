"""Checks the layout of the open page."""

from playwright.async_api import Page

PHONE = 390
_TOO_WIDE = """selector => [...document.querySelectorAll(selector)]
    .filter(element => element.scrollWidth > element.clientWidth)
    .map(element => element.innerText)"""
_ONE_ROW = 50
"""The greatest height of a header with one row, in pixels."""


async def check_layout(page: Page) -> None:
    """Check that the header has one row, and that the page fits the window. On a phone, each table must fit too."""
    for width in (PHONE, 1000, 1280):
        await page.set_viewport_size({"width": width, "height": 800})
        selector = "html, section, nav, dialog" if width == PHONE else "html"
        assert await page.evaluate(_TOO_WIDE, selector) == [], (page.url, width)
        assert await page.evaluate("document.querySelector('header').offsetHeight") <= _ONE_ROW, (page.url, width)
