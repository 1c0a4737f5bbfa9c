"""Messages of other programs lose a spec's values, and stay readable."""

import pytest

from core.model import ContainerSpec, LogDriver, Mount, Task, TaskSpec, VolumeOptions
from worker.masking import masked_error, masked_output

SHARE = Mount(volume=VolumeOptions(driver_options={"type": "cifs", "device": "//nas/a", "o": "ro,pass=ab,,cd"}))
VARIABLES = ("USER=postgres", "DEBUG=1", "PIN=x7", "EMPTY=", 'TEXT=a "b"\0')
SPEC = TaskSpec(container=ContainerSpec(command=("node",), args=("start",), env=VARIABLES, mounts=(SHARE,)))
TASK = Task(spec=SPEC, log_driver=LogDriver("splunk", {"splunk-token": "0-a"}))


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ('unable to start container process: exec: "node"', 'unable to start container process: exec: "(command)"'),
        ("executable file `start` not found", "executable file `(command)` not found"),
        ('invalid variable "PIN=x7"', 'invalid variable "PIN=${PIN}"'),
        (r'invalid variable "a \"b\"\x00"', 'invalid variable "${TEXT}"'),
        ("mount //nas/a:/data: denied", "mount (option device):/data: denied"),
        ("the token 0-a is refused", "the token (option splunk-token) is refused"),
        ("bad options pass=ab,,cd.", "bad options pass=(option o),,(option o)."),
    ],
)
def test_error_has_names_in_place_of_values(error: str, expected: str):
    assert masked_error(error, TASK) == expected


@pytest.mark.parametrize(
    "error", ["task: non-zero exit (1)", "image postgres:17 cannot be pulled", "this node cannot set up network a"]
)
def test_error_keeps_words_that_equal_a_value_by_chance(error: str):
    assert masked_error(error, TASK) == error


def test_output_loses_short_values_without_quotes():
    assert masked_output("wrong PIN x7 from 10.0.0.1.", SPEC) == "wrong PIN ${PIN} from 10.0.0.1."
