"""`pyswarm backup`, `restore` and `init --force-new-cluster`."""

import asyncio
import base64
import os
import stat

import pytest

from core.errors import Unavailable
from manager.state.backup import sealed
from pyswarm.daemon.api.handlers.backup import HEADER
from tests.support.commands.pyswarm_cli import PyswarmCli

PASSPHRASE = "correct horse battery staple"
SCRYPT_N = sealed._SCRYPT_N
"""The cost parameter for scrypt in the product. The tests use a lower value."""


@pytest.fixture
def pyswarm(session, socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


@pytest.fixture
def file(tmp_path):
    return tmp_path / "folder" / "swarm.backup"


@pytest.fixture(autouse=True)
def folder(file):
    file.parent.mkdir()


@pytest.fixture(autouse=True)
def fast_key_derivation(monkeypatch):
    monkeypatch.setattr(sealed, "_SCRYPT_N", 2)


async def save(pyswarm, file, *flags):
    return await pyswarm.run("backup", "--passphrase-file", "-", *flags, str(file), stdin=f"{PASSPHRASE}\n")


async def load(pyswarm, file, passphrase=PASSPHRASE):
    return await pyswarm.run("restore", "--passphrase-file", "-", str(file), stdin=f"{passphrase}\n")


async def test_cluster_is_restored_from_a_backup(pyswarm, node, file, tmp_path):
    await pyswarm("init")
    before = node.cluster.cluster
    saved = await save(pyswarm, file)
    assert saved.stdout.startswith(f"Backup of {file.stat().st_size} bytes written to {file}.")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    await pyswarm("leave", "--force")
    secret = tmp_path / "secret"
    secret.write_text(f"{PASSPHRASE}\r\nnot this line\n")
    flags = ["--passphrase-file", str(secret), "--advertise-addr", "eth0", "--listen-addr", "0.0.0.0:2400"]
    restored = await pyswarm("restore", *flags, str(file))
    assert restored.lines[0] == f"Swarm restored: current node ({node.local.node_id}) is now its only manager."
    assert restored.lines[1] == "Join tokens from before the restore are no longer valid."
    assert restored.lines[2].startswith("All users' tokens and invitations are gone")
    assert f"pyswarm join --token {before.root_ca.worker_token} 10.231.0.1:2377" in restored.lines
    asked = node.asked[-1]
    assert (asked.advertise_addr, asked.listen_addr) == ("eth0", "0.0.0.0:2400")
    assert (node.cluster.cluster.id, node.cluster.cluster.root_ca) == (before.id, before.root_ca)


async def test_messages_and_backup_reveal_no_secrets(pyswarm, node, file):
    await pyswarm("init")
    await save(pyswarm, file)
    wrong = await load(pyswarm, file)
    data = file.read_bytes()
    assert PASSPHRASE not in wrong.stderr + repr(node.asked)
    assert node.cluster.cluster.root_ca.key not in data


async def test_existing_file_is_replaced_only_with_force(pyswarm, file):
    await pyswarm("init")
    file.write_text("precious")
    refused = await save(pyswarm, file)
    assert (refused.exit, file.read_text()) == (1, "precious")
    assert "exists: give another name, or replace it with --force" in refused.stderr
    assert (await save(pyswarm, file, "--force")).exit == 0
    assert file.read_bytes().startswith(b"pyswarm backup\n")
    assert list(file.parent.iterdir()) == [file]


async def test_backup_to_a_pipe_or_folder_is_refused(pyswarm, file, monkeypatch):
    await pyswarm("init")
    monkeypatch.chdir(file.parent)
    os.mkfifo(file)
    for other in ("-", file, file.parent):
        refused = await save(pyswarm, other, "--force")
        assert f"cannot write a backup to {other}: give the path of a regular file" in refused.stderr
    assert file.is_fifo()
    assert list(file.parent.iterdir()) == [file]


async def test_backup_to_a_link_replaces_the_linked_file(pyswarm, file):
    await pyswarm("init")
    link = file.parent / "latest"
    link.symlink_to(file.name)
    await save(pyswarm, link)
    assert link.is_symlink()
    assert file.read_bytes().startswith(b"pyswarm backup\n")


async def test_interrupted_backup_keeps_the_existing_file(pyswarm, node, file, monkeypatch):
    await pyswarm("init")
    file.write_text("precious")

    def broken(*_):
        yield b"first part"
        yield b"x" * (1 << 20)
        raise RuntimeError

    async def backup(passphrase, blobs):
        return broken()

    monkeypatch.setattr(node, "backup", backup)
    cut = await save(pyswarm, file, "--force")
    assert cut.exit == 1
    assert "lost the connection" in cut.stderr
    assert file.read_text() == "precious"
    assert list(file.parent.iterdir()) == [file]


async def test_unreadable_and_unwritable_files_are_errors(pyswarm, file):
    await pyswarm("init")
    nowhere = file.parent / "none" / "file"
    assert f"cannot write {nowhere}: No such file" in (await save(pyswarm, nowhere)).stderr
    assert f"cannot read {nowhere}: No such file" in (await load(pyswarm, nowhere)).stderr


async def test_passphrase_is_required(pyswarm, file, tmp_path):
    await pyswarm("init")
    none = await pyswarm.run("backup", str(file))
    assert "give --passphrase-file FILE" in none.stderr
    missing = await pyswarm.run("backup", "--passphrase-file", str(tmp_path / "none"), str(file))
    assert "cannot read the passphrase from" in missing.stderr
    for passphrase, complaint in (("\nlater", "standard input is empty"), ("short", "at least 12 characters")):
        refused = await pyswarm.run("backup", "--passphrase-file", "-", str(file), stdin=passphrase)
        assert complaint in refused.stderr
    assert list(file.parent.iterdir()) == []


async def test_backup_on_a_terminal_asks_twice_for_the_passphrase(pyswarm, node, file):
    await pyswarm("init")
    async with pyswarm.on_a_terminal("backup", str(file)) as terminal:
        await terminal.shows("Passphrase:")
        terminal.press(f"{PASSPHRASE}\n".encode())
        await terminal.shows("Repeat for confirmation:")
        terminal.press(f"{PASSPHRASE}\n".encode())
        await terminal.shows("written to")
        assert await terminal.ended() == 0
        assert PASSPHRASE not in terminal.text
    await pyswarm("leave", "--force")
    assert (await load(pyswarm, file)).exit == 0


async def test_passphrase_file_may_have_a_byte_order_mark(pyswarm, node, session, file, tmp_path):
    await pyswarm("init")
    secret = tmp_path / "secret"
    secret.write_bytes(b"\xef\xbb\xbf" + PASSPHRASE.encode() + b"\r\n")
    for passphrase in (PASSPHRASE, f"\ufeff{PASSPHRASE}"):
        header = {HEADER: base64.b64encode(passphrase.encode()).decode()}
        async with session.get("http://d/pyswarm/backup", headers=header) as response:
            file.write_bytes(await response.read())
        await pyswarm("leave", "--force")
        await pyswarm("restore", "--passphrase-file", str(secret), str(file))
        assert node.cluster is not None


async def test_wrong_passphrase_or_file_restores_nothing(pyswarm, node, file, tmp_path):
    await pyswarm("init")
    await save(pyswarm, file)
    taken = await load(pyswarm, file)
    assert "already part of a swarm" in taken.stderr
    await pyswarm("leave", "--force")
    assert "the passphrase is wrong" in (await load(pyswarm, file, "another passphrase")).stderr
    other = tmp_path / "other"
    other.write_bytes(b"#!/bin/sh\n" * (1 << 18))
    assert "not a pyswarm backup" in (await load(pyswarm, other)).stderr
    assert node.local.state == "inactive"


async def test_backup_needs_a_manager(pyswarm, file):
    assert "This node is not a swarm manager" in (await save(pyswarm, file)).stderr


@pytest.mark.parametrize("header", [{}, {HEADER: "***"}, {HEADER: base64.b64encode(b"\xff\xfe").decode()}])
async def test_passphrase_header_is_validated(session, pyswarm, header):
    await pyswarm("init")
    async with session.get("http://node/pyswarm/backup", headers=header) as response:
        assert response.status == 400
        assert "passphrase in base64" in (await response.json())["message"]


async def test_interrupted_upload_is_an_error(session, node, socket_path, monkeypatch):
    ended = asyncio.get_running_loop().create_future()

    async def restore(request, backup):
        try:
            ended.set_result([piece async for piece in backup])
        except Exception as error:
            ended.set_exception(error)
            raise

    monkeypatch.setattr(node, "restore", restore)
    _, writer = await asyncio.open_unix_connection(socket_path)
    head = f"POST /pyswarm/restore HTTP/1.1\r\nHost: x\r\n{HEADER}: eA==\r\nTransfer-Encoding: chunked\r\n\r\n"
    writer.write(head.encode() + b"5\r\nhello\r\n")
    await writer.drain()
    writer.close()
    with pytest.raises(Unavailable, match="broke off before the whole backup was sent"):
        await ended


@pytest.mark.parametrize("noun", [[], ["swarm"]], ids=["pyswarm", "pyswarm swarm"])
async def test_force_new_cluster_keeps_addresses_by_default(pyswarm, node, noun):
    await pyswarm("init")
    forced = await pyswarm(*noun, "init", "--force-new-cluster")
    assert forced.lines[0] == f"Swarm initialized: current node ({node.local.node_id}) is now a manager."
    asked = node.asked[-1]
    assert (asked.force_new_cluster, asked.advertise_addr, asked.listen_addr) == (True, "", "")
    await pyswarm(*noun, "init", "--force-new-cluster", "--advertise-addr", "eth1", "--listen-addr", "0.0.0.0:2400")
    asked = node.asked[-1]
    assert (asked.force_new_cluster, asked.advertise_addr, asked.listen_addr) == (True, "eth1", "0.0.0.0:2400")


@pytest.mark.parametrize("flag", ["--availability=drain", "--task-history-limit=3"])
async def test_force_new_cluster_refuses_settings_it_cannot_change(pyswarm, flag):
    await pyswarm("init")
    refused = await pyswarm.run("init", "--force-new-cluster", flag)
    assert "change them afterwards" in refused.stderr


def test_scrypt_needs_at_least_64_MiB() -> None:
    # Scrypt uses 128 * n * r bytes, and r is 8.
    assert SCRYPT_N * 128 * 8 >= 64 << 20
