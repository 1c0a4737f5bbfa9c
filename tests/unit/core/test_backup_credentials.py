import subprocess
from base64 import b64encode

import pytest

from core.errors import InvalidArgument
from core.settings.backup_credentials import SSH_KEY, check_ssh_key, parse, ssh_files


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_files_of_any_editor_give_the_same_variables(encoding, end):
    lines = ["# keys", "RESTIC_PASSWORD=größe ", "", '  export AWS_ACCESS_KEY_ID = "id"  # mine', "https_proxy='p'"]
    variables = parse(end.join(lines).encode(encoding))
    assert variables == {"RESTIC_PASSWORD": "größe", "AWS_ACCESS_KEY_ID": "id", "https_proxy": "p"}


@pytest.mark.parametrize(
    ("written", "value"),
    [("a=b #c", "a=b #c"), ("$HOME\\n", "$HOME\\n"), ("' a '", " a "), ('"a"b"', 'a"b'), ("it's", "it's")],
)
def test_values_are_not_expanded(written, value):
    assert parse(f"RESTIC_PASSWORD={written}".encode()) == {"RESTIC_PASSWORD": value}


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"hunter2", "line 1 of the secret: write it like KEY=VALUE"),
        (b"\nhunter2==", "line 2 of the secret: this is not a variable of restic"),
        (b"LD_PRELOAD=hunter2", "not a variable of restic"),
        (b"RESTIC_PASSWORD_COMMAND=hunter2", "use RESTIC_PASSWORD"),
        (b"RESTIC_REPOSITORY=hunter2", "the backup target has the URL"),
        (b'RESTIC_PASSWORD="hunter2', "put the whole value in quotes"),
        (b"RESTIC_PASSWORD=a\nRESTIC_PASSWORD=hunter2", "line 2 of the secret: an earlier line"),
        (b"AWS_SECRET_ACCESS_KEY=hunter2\nRESTIC_PASSWORD=", "add a line RESTIC_PASSWORD="),
        (b"RESTIC_PASSWORD=hunter2\xff", "not UTF-8 text"),
    ],
)
def test_error_says_what_to_do_and_shows_no_value(data, message):
    with pytest.raises(InvalidArgument, match=message) as error:
        parse(data)
    assert "hunter2" not in error.value.message


@pytest.mark.programs("ssh-keygen")
@pytest.mark.parametrize("form", ["RFC4716", "PEM", "PKCS8"])
def test_ssh_key_is_repaired_or_refused_with_the_cause(form, tmp_path):
    file = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ecdsa", "-m", form, "-N", "", "-f", file], check=True)
    key = file.read_bytes()
    check_ssh_key(key)
    for saved in (key.strip(), key.replace(b"\n", b" \r\n"), b"\n" + key, key.decode().encode("utf-16")):
        assert ssh_files({SSH_KEY: b64encode(saved).decode()}) == {SSH_KEY: key}
    with pytest.raises(InvalidArgument, match="damaged"):
        check_ssh_key(key[:100])
    subprocess.run(["ssh-keygen", "-p", "-m", form, "-N", "passphrase", "-f", file], check=True)
    with pytest.raises(InvalidArgument, match="has a passphrase"):
        check_ssh_key(file.read_bytes())
