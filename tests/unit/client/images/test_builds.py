"""The decisions of builds: their flags, their inputs, their base images and their place."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.docker.images import BUILD_INPUTS, check_name, split_reference
from core.errors import InvalidArgument, PyswarmError
from pyswarm.client.compose.builds import build_of, built_name
from pyswarm.client.compose.load import load
from pyswarm.client.errors import ApiError
from pyswarm.client.images.builders import Built, ClientBuilder
from pyswarm.client.images.building import Building, best_builder, node_architectures
from pyswarm.client.images.inputs import Inputs
from pyswarm.client.images.local import name_in_cluster
from pyswarm.client.inputs.dockerfile import base_images
from pyswarm.common.builds.docker import Docker
from pyswarm.common.builds.recipe import build_arguments

SECRETS = {
    "key": {"file": "a,b"},
    "token": {"environment": "TOKEN"},
    "unset": {"environment": "UNSET"},
    "own": {"external": True},
}


@pytest.fixture
def inputs(tmp_path):
    for name, text in {"Dockerfile": "FROM scratch", "a,b": "", ".dockerignore": "compose.yml", "empty": ""}.items():
        (tmp_path / name).write_text(text)

    def read(**build) -> Inputs:
        (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": {"build": build}}, "secrets": SECRETS}))
        return Inputs(build_of(load([str(tmp_path / "compose.yml")], {"TOKEN": "hidden"}), "web"), "web")

    return read


@pytest.mark.parametrize("name", [".dockerignore", "Dockerfile.dockerignore", "Dockerfile"])
@pytest.mark.parametrize("data", [".env\r\n".encode("utf-16"), b".git\n" + ".env\r\n".encode("utf-16-le")])
def test_file_that_powershell_wrote_or_extended_in_utf_16_is_refused(inputs, tmp_path, name, data):
    (tmp_path / name).write_bytes(data)
    with pytest.raises(InvalidArgument, match=f"/{name}, .*save it as UTF-8"):
        inputs(context=".")


def test_ignore_file_with_only_carriage_returns_is_refused(inputs, tmp_path):
    (tmp_path / ".dockerignore").write_bytes(b".git\r.env\r")
    with pytest.raises(InvalidArgument, match="save it with line feeds"):
        inputs(context=".")


def test_first_pattern_counts_behind_a_byte_order_mark(inputs, tmp_path):
    (tmp_path / ".dockerignore").write_text(".env\r\n", "utf-8-sig")
    before = inputs(context=".").digest
    (tmp_path / ".env").write_text("PASSWORD=hidden")
    assert inputs(context=".").digest == before


def test_keys_become_flags_and_no_secret_is_in_the_command_line(inputs, tmp_path):
    found = inputs(
        args={"PASSWORD": "hidden", "DOCKER_HOST": "tcp://other", "HTTP_PROXY": "hidden"},
        secrets=["key", {"source": "token", "target": "api"}],
        additional_contexts={"lib": ".", "base": "docker-image://busybox"},
        target="-x",
        labels=["a=b"],
        extra_hosts=["db=192.0.2.1"],
        shm_size="1k",
        ulimits={"nofile": 9},
        ssh=["default"],
        no_cache=True,
    )
    recipe = found.recipe_for("linux/arm64", ["--pull"])
    arguments, variables = build_arguments(recipe, found.sources, Path("/f"), {"HTTP_PROXY": "hidden"})
    assert arguments == [
        *("--add-host=db:192.0.2.1", "--label=a=b", "--shm-size=1024", "--target=-x", "--ulimit=nofile=9:9"),
        *("--no-cache", "--ssh=default", "--pull"),
        *("--build-arg=PASSWORD", "--build-arg=DOCKER_HOST=tcp://other", "--build-arg=HTTP_PROXY"),
        *(f'--secret=id=key,"src={tmp_path}/a,b"', "--secret=id=api,env=PYSWARM_BUILD_SECRET_1"),
        *("--build-context=base=docker-image://busybox", f"--build-context=lib={tmp_path}"),
        *("--platform=linux/arm64", "--file=/f", "--", str(tmp_path)),
    ]
    assert variables == dict.fromkeys(("PASSWORD", "HTTP_PROXY", "PYSWARM_BUILD_SECRET_1"), "hidden")


@pytest.mark.parametrize(("first", "second"), [(0o022, 0), (0, 0o022), (0, 0), (0o002, 0o022), (0o022, 0o002)])
def test_build_is_reused_with_another_umask_but_not_after_chmod(inputs, tmp_path, first, second):
    def check_out(umask: int) -> Inputs:
        for path in (tmp_path, *tmp_path.iterdir()):
            path.chmod((0o777 if path.is_dir() else 0o666) & ~umask)
        return inputs(platforms=["linux/amd64"])

    (tmp_path / "cache").mkdir()
    image = {"Name": "shop/web", "Labels": {BUILD_INPUTS: check_out(first).digest}, "Copies": 1}
    building = Building(Mock(get=lambda path: [image]), "shop", "auto", [], Mock(), is_brief=False)
    assert building.stored_builds(check_out(second)) == [image]
    assert inputs().world_writable_folders() == ([] if second else [tmp_path])
    (tmp_path / "cache").chmod(0o777 if first and second else 0o700)
    assert not building.stored_builds(inputs(platforms=["linux/amd64"]))


def test_digest_has_the_settings_that_change_the_image_and_no_others(inputs):
    changes = [{}, {"args": ["A=1"]}, {"args": ["A=2"]}, {"target": "a"}, {"platforms": ["linux/arm64"]}]
    changes += [{"dockerfile_inline": "FROM busybox"}, {"secrets": ["token"]}, {"additional_contexts": {"a": "."}}]
    assert len({inputs(**keys).digest for keys in changes} - {""}) == len(changes)
    assert inputs(no_cache=True, pull=True, cache_from=["web"]).digest == inputs().digest
    assert inputs(context="https://example.test/web.git").digest == ""


@pytest.mark.parametrize(
    ("build", "error"),
    [
        ({"context": "absent"}, "absent is not a folder"),
        ({"dockerfile": "absent"}, "cannot read .*absent: No such file"),
        ({"dockerfile": "empty"}, "empty is empty"),
        ({"dockerfile": "/dev/zero"}, "more than 256 KiB"),
        ({"platforms": ["windows/amd64"]}, "build.platforms: cannot build for 'windows/amd64'"),
        ({"secrets": ["own"]}, "cannot read the cluster's secrets"),
        ({"secrets": ["unset"]}, "UNSET is not set"),
        ({"secrets": ["tokn"]}, "did you mean token"),
        ({"additional_contexts": ["a=service:db"]}, "undefined service 'db'"),
    ],
)
def test_mistakes_are_found_before_the_build(inputs, build, error):
    with pytest.raises(PyswarmError, match=error):
        inputs(**build)


def test_base_images_are_found_through_arguments_and_without_stages():
    dockerfile = """
        ARG BASE=default
        ARG TOOL="tool"
        # FROM comment
        FROM --platform=$BUILDPLATFORM ${BASE}:1 AS Build
        from $TOOL
        FROM \\
          ${UNSET:-fallback}
        COPY --from=build /a /a
        RUN --mount=type=bind,from=mounted,target=/m true
    """
    assert base_images(dockerfile, {"BASE": "given"}) == {"given:1", "tool", "fallback", "mounted"}


def test_build_is_for_the_architecture_of_most_active_nodes_and_prefers_the_client():
    nodes = [("x86_64", "active"), ("aarch64", "active"), ("aarch64", "active"), *[("armv7l", "drain")] * 3]
    listed = [
        {"Description": {"Platform": {"Architecture": name}}, "Spec": {"Availability": state}} for name, state in nodes
    ]
    wanted = node_architectures([*listed, {"Description": None}])
    assert wanted == ["arm64", "amd64", "arm"]
    assert best_builder(["amd64", "arm64"], wanted) == 1
    assert best_builder(["arm64", "arm64"], wanted) == 0
    assert best_builder(["amd64", "arm64"], ["riscv64"]) == 0


def test_every_service_gets_a_valid_name_of_its_own():
    names = [built_name("Shop", key) for key in ("web", "Web", "web_", "_", "a..b", "x" * 63)]
    assert len(set(names)) == len(names)
    for name in names:
        check_name(split_reference(name)[0])


@pytest.mark.parametrize(
    ("image", "name"),
    [
        ("docker.io/library/nginx", ("nginx", "latest")),
        ("team/web:2", ("team/web", "2")),
        ("localhost:5000/team/web:2", ("team/web", "2")),
        (f"pyswarm.invalid/web@sha256:{'0' * 64}", ("web", "latest")),
    ],
)
def test_pushed_image_loses_its_registry(image, name):
    assert name_in_cluster(image) == name


@pytest.mark.parametrize("image", ["4f2a9c1e77d0", "Web", "team/../web", "web:-1"])
def test_id_or_invalid_name_is_refused(image):
    with pytest.raises(InvalidArgument):
        name_in_cluster(image)


@pytest.mark.parametrize(("error", "warns"), [(None, False), (ApiError(500, "disk full"), True)])
def test_build_that_the_node_cannot_record_warns(inputs, monkeypatch, error, warns):
    monkeypatch.setattr(Docker, "build", lambda *arguments: "sha256:1")
    client, warnings, found = Mock(is_remote=False, post=Mock(side_effect=error)), [], inputs()
    built = ClientBuilder(client, Mock(), warnings.append).build(found, found.recipe_for("", []), None, print)
    assert (built, client.post.call_args.args[0]) == (Built("sha256:1", []), "/pyswarm/builds/local")
    assert ["has not recorded this build: disk full" in text for text in warnings] == [True] * warns
