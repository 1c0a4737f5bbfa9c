"""The pages of the manual, as the dashboard serves them."""

import posixpath
import re

from pyswarm.common.manual import manual_files
from pyswarm.dashboard.manual import page_of

PAGES = [name for name in manual_files() if name.endswith(".md")]


def test_each_link_leads_to_a_page_and_its_heading():
    assert "docs/contents.md" in PAGES
    for name in PAGES:
        for path, anchor in re.findall(r'(?:href|src)="(?!/|\w+:)([^"#]*)#?([^"]*)"', page_of(name)):
            target = posixpath.normpath(posixpath.join(posixpath.dirname(name), path)) if path else name
            assert target in manual_files(), (name, path)
            assert not anchor or f'id="{anchor}"' in page_of(target), (name, path, anchor)


def test_link_to_a_file_outside_the_manual_becomes_text():
    assert "<a>changelog</a>" in page_of("docs/reference/upgrades.md")
