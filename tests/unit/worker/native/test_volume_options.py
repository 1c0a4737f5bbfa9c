"""Which volumes a native task gets, and how the options of the driver `local` become a mount."""

import pytest

from core.model import ContainerSpec, Mount, MountType, RunOptions
from worker.executor.native.volumes.options import BIND, DeviceMount, device_mount
from worker.executor.native.volumes.tasks import volume_mounts
from worker.volumes.interfaces import VolumeError


def test_flags_are_separated_from_the_options_of_the_file_system() -> None:
    assert device_mount({}) is None
    found = device_mount({"type": "nfs", "device": ":/x", "o": "addr=files,ro,nolock,noexec,exec,defaults"})
    assert found == DeviceMount("nfs", ":/x", 1, ("addr=files", "nolock"))
    assert device_mount({"type": "none", "device": "/x", "o": "bind"}) == DeviceMount("none", "/x", BIND)


def test_server_is_replaced_by_its_address() -> None:
    mount = DeviceMount("nfs", ":/x", data=("addr=files", "nolock"))
    assert (mount.server, mount.with_address("192.0.2.1").data) == ("files", ("nolock", "addr=192.0.2.1"))
    assert DeviceMount("cifs", "//files/share").server == "files"
    assert DeviceMount("tmpfs", "tmpfs", data=("addr=x",)).server == ""


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"size": "1g"}, "invalid driver option 'size'"),
        ({"type": "cifs", "o": "password=hunter2"}, "'device' is missing"),
        ({"device": "/x"}, "'type' is missing"),
        ({"type": "cifs", "device": "//a/b", "o": "password=hunter2\0"}, "null byte"),
    ],
)
def test_invalid_options_are_refused_without_their_password(options: dict[str, str], message: str) -> None:
    with pytest.raises(VolumeError, match=message) as caught:
        device_mount(options)
    assert "hunter2" not in str(caught.value)


def test_volume_of_the_image_is_unnamed_unless_a_mount_replaces_it() -> None:
    named = Mount(MountType.VOLUME, "db", "/data/")
    spec = ContainerSpec(
        mounts=(Mount(MountType.BIND, "/x", "/bound"), named), run_options=RunOptions(tmpfs=("/t:ro",))
    )
    image = {"Volumes": {"/data": {}, "/bound": {}, "/t": {}, "cache/": {}, "/cache": {}}}
    assert volume_mounts(spec, image) == [named, Mount(MountType.VOLUME, target="/cache")]
