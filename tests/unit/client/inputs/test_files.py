"""Files given by the user: encodings, line ends and errors."""

from io import BytesIO
from pathlib import Path

import pytest

from core.errors import InvalidArgument
from pyswarm.client.inputs.env_file import EnvFileError, read_env_file
from pyswarm.client.inputs.files import read_line, read_text

TEXT = "A=Größe \nB=2\n"
SAVED = {
    "plain": TEXT.encode(),
    "byte-order mark": TEXT.encode("utf-8-sig"),
    "Windows": TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
    "carriage returns": TEXT.replace("\n", "\r").encode(),
    "UTF-16, little-endian": b"\xff\xfe" + TEXT.replace("\n", "\r\n").encode("utf-16-le"),
    "UTF-16, big-endian": b"\xfe\xff" + TEXT.encode("utf-16-be"),
}


@pytest.mark.parametrize("data", SAVED.values(), ids=SAVED)
def test_text_is_read_with_all_common_encodings_and_line_ends(tmp_path: Path, data) -> None:
    (tmp_path / "file").write_bytes(data)
    assert read_text(tmp_path / "file") == TEXT
    assert read_env_file(str(tmp_path / "file")) == ["A=Größe ", "B=2"]


@pytest.mark.parametrize("form", [form for form in SAVED if "UTF-16" not in form])
def test_line_of_standard_input_has_no_mark_and_no_line_end(form: str) -> None:
    assert read_line(BytesIO(SAVED[form]), "the key") == "A=Größe "


def test_file_with_line_feeds_is_split_only_at_line_feeds(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("A=1\x0b2\x0c3\x854\u20285\r6\n", newline="")
    assert read_env_file(str(tmp_path / "file")) == ["A=1\x0b2\x0c3\x854\u20285\r6"]


def test_error_names_the_file_and_the_reason(tmp_path: Path) -> None:
    missing, binary, unmarked = tmp_path / "none", tmp_path / "binary", tmp_path / "unmarked"
    binary.write_bytes(b"\xff")
    unmarked.write_bytes("A=1".encode("utf-16-le"))
    for path, reason in (
        (missing, "No such file or directory"),
        (tmp_path, "Is a directory"),
        (binary, "it is not UTF-8 text"),
        (unmarked, "it is not UTF-8 text"),
    ):
        with pytest.raises(InvalidArgument) as refusal:
            read_text(path, "the passphrase")
        assert refusal.value.message == f"cannot read the passphrase from {path}: {reason}"
    with pytest.raises(EnvFileError) as failure:
        read_env_file(str(missing))
    assert failure.value.message == f"cannot read {missing}: No such file or directory"
    for data in (b"\xff\n", SAVED["UTF-16, little-endian"]):
        with pytest.raises(InvalidArgument, match="cannot read the key from standard input: it is not UTF-8 text"):
            read_line(BytesIO(data), "the key")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("export A=s3cret", "`export` belongs to shell scripts: write the line like KEY=VALUE"),
        (
            "C = s3cret",
            "the variable's name contains whitespaces: write the line like KEY=VALUE, without spaces around =",
        ),
        ("my s3cret", "the variable's name contains whitespaces"),
        ("A\t=s3cret", "the variable's name contains whitespaces"),
        ("=s3cret", "no variable name: write the line like KEY=VALUE"),
    ],
)
def test_error_contains_the_number_of_the_invalid_line_but_no_secret(tmp_path: Path, line, reason) -> None:
    (tmp_path / "file").write_text(f"# comment\nA=1\n  {line}\n")
    with pytest.raises(EnvFileError) as refusal:
        read_env_file(str(tmp_path / "file"))
    assert refusal.value.message.startswith(f"invalid env file ({tmp_path / 'file'}): line 3: {reason}")
    assert "s3cret" not in refusal.value.message
