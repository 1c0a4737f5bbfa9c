"""Tests the encryption and the format of the backup file."""

from collections.abc import Iterator
from io import BytesIO

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Service, ServiceSpec
from manager.state.backup import MIN_PASSPHRASE, read_copy, sealed, write_copy
from manager.state.backup.sealed import CHUNK, VERSION, seal, unseal
from manager.state.store import Store
from tests.support.memory.small_cluster import SmallCluster

PASSPHRASE = "correct horse battery staple"
HEADER = 32


@pytest.fixture(autouse=True, scope="module")
def cheap() -> Iterator[None]:
    """Reduce the cost of the key derivation."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(sealed, "_SCRYPT_N", 2)
        yield


def sealed_bytes(plain: bytes, passphrase: str = PASSPHRASE) -> bytes:
    return b"".join(seal([plain], passphrase))


def opened(data: bytes, passphrase: str = PASSPHRASE) -> bytes:
    return b"".join(unseal(BytesIO(data), passphrase))


@pytest.mark.parametrize("size", [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, 3 * CHUNK + 7])
def test_encrypted_data_can_be_decrypted(size: int) -> None:
    plain = bytes(range(256)) * (size // 256) + b"x" * (size % 256)
    data = sealed_bytes(plain)
    assert opened(data) == plain
    assert plain[:64] not in data or size < 64  # encrypted data can contain a short text by chance
    assert data != sealed_bytes(plain)


@given(pieces=st.lists(st.binary(max_size=3 * CHUNK // 2), max_size=5))
def test_result_is_independent_of_the_input_chunks(pieces: list[bytes]) -> None:
    assert opened(b"".join(seal(pieces, PASSPHRASE))) == b"".join(pieces)


def test_encryption_reads_only_one_chunk_ahead() -> None:
    taken = 0

    def plain() -> Iterator[bytes]:
        nonlocal taken
        for _ in range(100):
            taken += 1
            yield b"x" * CHUNK

    stream = seal(plain(), PASSPHRASE)
    next(stream), next(stream)
    assert taken == 2


@given(where=st.floats(0, 1, exclude_max=True), bit=st.integers(0, 7))
def test_any_flipped_bit_is_detected(where: float, bit: int) -> None:
    data = bytearray(DATA)
    data[int(where * len(data))] ^= 1 << bit
    with pytest.raises((InvalidArgument, FailedPrecondition)):
        opened(bytes(data))


@given(where=st.floats(0, 1, exclude_max=True))
def test_truncation_is_detected(where: float) -> None:
    with pytest.raises(InvalidArgument):
        opened(DATA[: int(where * len(DATA))])


@pytest.mark.parametrize("chunks", [1, 2, 3])
def test_truncation_between_chunks_is_detected(chunks: int) -> None:
    with pytest.raises(InvalidArgument, match="damaged or truncated"):
        opened(DATA[: HEADER + chunks * (CHUNK + 16)])


def test_swapped_chunks_are_detected() -> None:
    one, two = (slice(HEADER + n * (CHUNK + 16), HEADER + (n + 1) * (CHUNK + 16)) for n in (1, 2))
    data = bytearray(DATA)
    data[one], data[two] = data[two], data[one]
    with pytest.raises(InvalidArgument, match=f"damaged or truncated after byte {one.start}"):
        opened(bytes(data))


def test_appended_data_is_detected() -> None:
    with pytest.raises(InvalidArgument):
        opened(DATA + b"x")


def test_wrong_passphrase_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="the passphrase is wrong"):
        opened(DATA, "another passphrase")


def test_short_passphrase_is_refused() -> None:
    with pytest.raises(InvalidArgument, match=f"at least {MIN_PASSPHRASE} characters"):
        next(seal([b"plain"], "short"))


@pytest.mark.parametrize("data", [b"", b"pyswarm", b"#!/bin/sh\n" * 100])
def test_file_that_is_no_backup_is_refused(data: bytes) -> None:
    with pytest.raises(InvalidArgument, match="not a pyswarm backup"):
        opened(data)


def test_backup_in_a_newer_format_is_refused() -> None:
    data = DATA.replace(b"backup\n" + bytes([VERSION]), b"backup\n" + bytes([VERSION + 1]), 1)
    with pytest.raises(FailedPrecondition, match=f"format {VERSION + 1}.*reads format {VERSION}.*that created it"):
        opened(data)


def test_copy_has_the_state_at_the_time_of_the_call() -> None:
    cluster = SmallCluster(nodes=3)
    cluster.write(lambda tx: tx.create(Service(id="web", spec=ServiceSpec("web", replicas=4))))
    before = b"".join(cluster.store.freeze()())
    index = cluster.store.index
    stream = write_copy(cluster.store, PASSPHRASE)
    cluster.write(lambda tx: tx.create(Service(id="late", spec=ServiceSpec("late"))))
    copy = read_copy(BytesIO(b"".join(stream)), PASSPHRASE)
    assert (b"".join(copy.freeze()()), copy.index) == (before, index)


def test_backup_without_a_cluster_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="holds no cluster"):
        read_copy(BytesIO(b"".join(write_copy(Store(), PASSPHRASE))), PASSPHRASE)
    with pytest.raises(InvalidArgument, match="is empty"):
        read_copy(BytesIO(sealed_bytes(b"")), PASSPHRASE)


with pytest.MonkeyPatch.context() as _patched:
    _patched.setattr(sealed, "_SCRYPT_N", 2)
    DATA = sealed_bytes(bytes(range(256)) * (4 * CHUNK // 256) + b"end")
