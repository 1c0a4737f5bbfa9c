"""The filters of the list of findings."""

import json

import pytest

from pyswarm.daemon.api import node_diagnostics
from pyswarm.daemon.node_api import InitRequest


@pytest.mark.parametrize(("subject", "inspections"), [("stack", 0), ("service", 1)])
async def test_nodes_are_asked_only_about_wanted_subjects(session, node, monkeypatch, subject, inspections):
    await node.init(InitRequest())
    await node.cluster.run("web")
    asked = []

    async def facts(streams, task, turns):
        asked.append(task.id)
        return "the node is silent"

    monkeypatch.setattr(node_diagnostics, "_facts", facts)
    query = {"filters": json.dumps({"subject": [subject]})}
    async with session.get("http://docker/v1.44/pyswarm/findings", params=query) as response:
        codes = [finding["Code"] for finding in await response.json()]
    assert len(asked) == codes.count("not-inspected") == inspections
