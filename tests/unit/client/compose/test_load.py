"""Loading a stack from files."""

import codecs
from pathlib import Path

import pytest

from core.errors import InvalidArgument
from pyswarm.client.compose.document import MAX_LENGTH, StackError
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.objects import file_bodies
from pyswarm.client.compose.services import service_body
from tests.support.compose_files import write

WEB = "services:\n  web:\n    image: x\n"
PROJECT_MARKS = {"x-short-form": True, "x-project-path": True}


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def load_text(text: str, **environment: str) -> Stack:
    return load(["-"], environment, text)


def refused(message: str, *paths: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        load(paths, {})


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("stack.yml", codecs.BOM_UTF8 + WEB.encode()),
        ("stack.yml", WEB.replace("\n", "\r\n").encode()),
        ("stack.yml", WEB.replace("\n", "\r").encode()),
        ("Stack.YML", WEB.encode("utf-16")),
        ("stack", b"\n\n--- # a comment\n" + WEB.encode() + b"...\n"),
    ],
    ids=["BOM", "CRLF", "CR", "UTF-16", "document marks"],
)
def test_files_from_any_editor_can_be_read(folder, name, content):
    (folder / name).write_bytes(content)
    assert load([name], {}).services == {"web": {"image": "x"}}


def test_unreadable_files_are_refused(folder):
    (folder / "image.yml").write_bytes(b"\x89PNG\r\n\x1a\n\xff")
    (folder / "long.yml").write_bytes(b"#" * (2 * MAX_LENGTH + 1))
    refused(r"cannot read image\.yml: it is not UTF-8 text", "image.yml")
    refused(r"cannot read long\.yml: it is longer than 32 MiB", "long.yml")
    refused(r"cannot read nosuch\.yml: No such file", "nosuch.yml")
    refused(r"cannot read \.: Is a directory", ".")


def test_empty_keys_count_as_absent():
    stack = load_text(f"{WEB}    labels:\n    deploy:\n      labels:\nnetworks:\n  back:\n    driver_opts:\nvolumes:\n")
    assert stack.services == {"web": {"image": "x", "deploy": {}}}
    assert (stack.networks, stack.volumes) == ({"back": {}}, {})


def test_dot_env_file_gives_values_to_variables(folder):
    write(_env="TAG='2'\nPORT=80\n", a_yml="services: {web: {image: 'x:$TAG-$PORT', environment: [TAG]}}")
    service = load(["a.yml"], {"PORT": "90"}).services["web"]
    assert service == {"image": "x:2-90", "environment": {"TAG": "2"}}


def test_variables_without_a_value_are_reported_once():
    stack = load_text("services: {a: {image: $X}, b: {image: $X}}")
    assert stack.warnings == [
        "standard input:1: the variable X is not set, so it is empty: write `X=VALUE` in .env, or `${X:-}` if it may "
        "be empty"
    ]


def test_later_env_files_and_environment_override_earlier_values(folder):
    write(one_env="A=1\nB=1\nC=1\n", two_env="B=2\nC=2\n")
    files = "env_file: [one.env, {path: two.env}, {path: none.env, required: false}]"
    service = load_text(f"{WEB}    {files}\n    environment: {{C: 3}}\n").services["web"]
    assert service["environment"] == {"A": "1", "B": "2", "C": "3"}


def test_profiles_select_services():
    text = "services: {a: {image: x}, b: {image: x, profiles: [debug]}, c: {image: x, profiles: [other]}}"
    assert list(load(["-"], {}, text).services) == ["a"]
    assert list(load(["-"], {}, text, profiles=["debug"]).services) == ["a", "b"]
    assert list(load(["-"], {"COMPOSE_PROFILES": "debug,other"}, text).services) == ["a", "b", "c"]


def test_extended_service_can_be_in_the_same_or_another_file(folder):
    write(
        a_yml="services: {web: {extends: {file: lib/base.yml, service: base}, image: y}, two: {extends: web, user: u}}",
        lib__base_yml="services: {base: {image: x, environment: [A=1], volumes: ['./data:/data']}}",
    )
    services = load(["a.yml"], {}).services
    volume = {"type": "bind", "source": f"{folder}/lib/data", "target": "/data", **PROJECT_MARKS}
    web = {"image": "y", "environment": {"A": "1"}, "volumes": [volume]}
    assert services == {"web": web, "two": {**web, "user": "u"}}


@pytest.mark.parametrize(
    ("services", "message"),
    [
        ("{a: {extends: a}}", "the service extends itself"),
        ("{a: {extends: b}, b: {extends: a}}", "the service extends itself"),
        ("{a: {extends: c}}", "services.c: there is no such service"),
        ("{a: {extends: {file: other.yml, service: c}}}", "cannot read .*other.yml"),
    ],
)
def test_wrong_extends_is_refused(folder, services, message):
    with pytest.raises(InvalidArgument, match=message):
        load_text(f"services: {services}")


def test_included_files_add_their_objects(folder):
    write(
        a_yml=f"include: [lib/db.yml]\n{WEB}",
        lib__db_yml="services: {db: {image: $IMAGE, env_file: db.env}}\nvolumes: {data: }\nsecrets: {key: {file: key}}",
        lib___env="IMAGE=postgres\n",
        lib__db_env="A=1\n",
        lib__key="k",
    )
    stack = load(["a.yml"], {})
    assert stack.services == {"db": {"image": "postgres", "environment": {"A": "1"}}, "web": {"image": "x"}}
    assert (stack.volumes, stack.secrets) == ({"data": {}}, {"key": {"file": f"{folder}/lib/key"}})


def test_variables_of_the_including_file_take_precedence(folder):
    write(
        a_yml="include: [{path: lib/db.yml, env_file: db.env}]",
        lib__db_yml="services: {db: {image: '$A $B $C'}}",
        _env="B=2\n",
        db_env="A=1\nB=1\n",
        lib___env="C=ignored because of env_file",
    )
    assert load(["a.yml"], {}).services["db"]["image"] == "1 2 "


def test_many_services_can_extend_the_same_file(folder):
    write(
        base_yml="services: {base: {image: x}}",
        a_yml=f"services: {{{', '.join(f's{n}: {{extends: {{file: base.yml, service: base}}}}' for n in range(200))}}}",
    )
    assert len(load(["a.yml"], {}).services) == 200


def test_files_that_include_each_other_are_refused(folder):
    write(a_yml="include: [b.yml]", b_yml="include: [a.yml]")
    refused("check whether files include each other", "a.yml")


def test_later_file_can_reset_or_override_values(folder):
    write(
        a_yml="services: {web: {image: x, user: u, ports: ['80:80'], dns: [192.0.2.1], labels: {a: 1, b: 1}}}",
        b_yml="services: {web: {user: !reset , ports: !override ['90:90'], dns: [192.0.2.2], labels: !reset {}}}",
    )
    port = {"target": 90, "published": 90, "protocol": "tcp", "mode": "ingress"}
    assert load(["a.yml", "b.yml"], {}).services["web"] == {
        "image": "x",
        "ports": [port],
        "dns": ["192.0.2.1", "192.0.2.2"],
    }


def test_volumes_of_two_files_are_merged_by_target_and_sorted(folder):
    write(
        a_yml="services: {web: {image: x, volumes: ['/zz:/z', '/bb:/b']}}",
        b_yml="services: {web: {volumes: ['/aa:/b']}}",
    )
    volumes = load(["a.yml", "b.yml"], {}).services["web"]["volumes"]
    assert [(volume["source"], volume["target"]) for volume in volumes] == [("/aa", "/b"), ("/zz", "/z")]


def test_later_file_removes_services_and_networks(folder):
    write(
        a_yml="services: {web: {image: x}, db: {image: x}}\nnetworks: {back: , front: }",
        b_yml="services: {db: !reset }\nnetworks: {back: !reset {}}",
    )
    stack = load(["a.yml", "b.yml"], {})
    assert (list(stack.services), list(stack.networks)) == (["web"], ["front"])


def test_configs_and_secrets_are_read_from_each_kind_of_source(folder):
    write(data="from a file")
    text = "configs: {a: {file: data}, b: {content: 'in $WORD'}}\nsecrets: {c: {environment: TOKEN}}"
    stack = load_text(text, WORD="text", TOKEN="t")
    configs = file_bodies(stack, "s", "configs")
    (secret,) = file_bodies(stack, "s", "secrets")
    assert [(item["Name"], item["Data"]) for item in (*configs, secret)] == [
        ("s_a", "ZnJvbSBhIGZpbGU="),
        ("s_b", "aW4gdGV4dA=="),
        ("s_c", "dA=="),
    ]
    with pytest.raises(StackError, match=r"secrets\.c\.environment: the variable TOKEN is not set"):
        file_bodies(load_text(text), "s", "secrets")


def test_build_is_merged_in_its_long_form_with_absolute_paths(folder):
    write(
        a_yml="services: {web: {build: app}, api: {build: {args: [SET, UNSET, A=1]}}}",
        b_yml="services: {web: {build: {target: dev, additional_contexts: [a=lib, b=docker-image://x]}}}",
    )
    services = load(["a.yml", "b.yml"], {"SET": "2"}).services
    assert services["web"]["build"] == {
        "context": f"{folder}/app",
        "dockerfile": "Dockerfile",
        "target": "dev",
        "additional_contexts": {"a": f"{folder}/lib", "b": "docker-image://x"},
    }
    assert services["api"]["build"] == {
        "context": str(folder),
        "dockerfile": "Dockerfile",
        "args": {"SET": "2", "A": "1"},
    }


def test_bind_mounts_say_how_the_file_wrote_them(folder):
    volumes = "['~/a:/a', '/b:/b', {type: bind, source: c, target: /c}]"
    assert load_text(f"{WEB}    volumes: {volumes}", HOME="/home/me").services["web"]["volumes"] == [
        {"type": "bind", "source": "/home/me/a", "target": "/a", **PROJECT_MARKS, "x-home-path": True},
        {"type": "bind", "source": "/b", "target": "/b", "x-short-form": True},
        {"type": "bind", "source": f"{folder}/c", "target": "/c", "x-project-path": True},
    ]


def test_devices_gpus_and_hooks_get_their_long_forms():
    keys = "devices: [/dev/a, '/dev/b:/dev/c:r'], gpus: all, pre_stop: [{command: a 'b c', environment: [A=1]}]"
    assert load_text(f"services: {{web: {{{keys}}}}}").services["web"] == {
        "devices": [
            {"source": "/dev/a", "target": "/dev/a", "permissions": "rwm"},
            {"source": "/dev/b", "target": "/dev/c", "permissions": "r"},
        ],
        "gpus": [{"count": "all"}],
        "pre_stop": [{"command": ["a", "b c"], "environment": {"A": "1"}}],
    }


def test_environment_beats_the_env_file_of_an_extending_service(folder):
    write(a_env="MODE=file\n")
    text = "services: {app: {environment: {MODE: own}}, worker: {extends: app, env_file: a.env}}"
    assert load_text(text).services["worker"]["environment"] == {"MODE": "own"}


def test_env_files_use_the_variables_of_the_project_the_service_and_earlier_files(folder):
    write(one_env="A=a\n", two_env="URL=$A/$OWN/$REGION\nREGION\n", raw_env="RAW='$A' # b\n", _env="REGION=north\n")
    keys = "env_file: [one.env, two.env, {path: raw.env, format: raw}], environment: {OWN: o}"
    assert load_text(f"services: {{web: {{{keys}}}}}").services["web"]["environment"] == {
        "A": "a",
        "URL": "a/o/north",
        "REGION": "north",
        "RAW": "'$A' # b",
        "OWN": "o",
    }


def test_label_files_add_labels(folder):
    write(a_label="a.b='1'\nc=file\n")
    assert load_text(f"{WEB}    label_file: a.label\n    labels: [c=own]\n").services["web"] == {
        "image": "x",
        "labels": {"a.b": "1", "c": "own"},
    }


def test_label_file_that_a_later_file_repeats_keeps_its_position(folder):
    write(one_label="a=1\n", two_label="a=2\n", a_yml=f"{WEB}    label_file: [one.label, two.label]")
    write(b_yml=f"{WEB}    label_file: one.label")
    assert load(["a.yml", "b.yml"], {}).services["web"]["labels"] == {"a": "2"}


def test_files_and_dependencies_of_other_profiles_may_be_missing(folder):
    other = "other: {profiles: [p], env_file: nosuch.env, depends_on: [nosuch], secrets: [key]}"
    stack = load_text(f"{WEB}  {other}\nsecrets: {{key: {{file: nosuch}}}}")
    assert (list(stack.services), stack.secrets) == (["web"], {})


def test_including_file_changes_and_extends_included_services(folder):
    write(
        a_yml="include: [lib/db.yml]\nservices: {db: {user: !reset , tty: true}, copy: {extends: db}}",
        lib__db_yml="services: {db: {user: u, environment: [A], secrets: [k]}}\nsecrets: {k: {environment: A}}",
        lib___env="A=a\n",
    )
    stack = load(["a.yml"], {})
    db = {"tty": True, "environment": {"A": "a"}, "secrets": [{"source": "k"}]}
    assert stack.services == {"db": db, "copy": db}
    assert file_bodies(stack, "s", "secrets")[0]["Data"] == "YQ=="


def test_only_the_extended_service_of_a_file_must_be_valid(folder):
    write(base_yml="services: {base: {extends: root, user: u}, root: {image: x}, other: {colour: red}}")
    text = "services: {web: {extends: {file: base.yml, service: base}, user: !reset }}"
    assert load_text(text).services == {"web": {"image": "x"}}


def test_extended_service_may_be_empty(folder):
    write(base_yml="services: {base: }")
    assert load_text(f"{WEB}    extends: {{file: base.yml, service: base}}").services == {"web": {"image": "x"}}


def test_remote_files_are_refused():
    with pytest.raises(StackError, match="include: pyswarm reads only local files"):
        load_text("include: [oci://registry.invalid/app]")


def test_long_chain_of_extends_is_refused():
    chain = ", ".join(f"s{number}: {{extends: s{number + 1}}}" for number in range(150))
    with pytest.raises(StackError, match="more than 100 services extend each other"):
        load_text(f"services: {{{chain}, s150: {{image: x}}}}")


def test_later_file_may_have_an_empty_service_or_a_part_of_a_dependency(folder):
    write(
        a_yml="services: {db: {image: x}, web: {depends_on: {db: {condition: service_healthy}}}}",
        b_yml="services: {db: , web: {depends_on: {db: {required: false}}}}",
    )
    assert load(["a.yml", "b.yml"], {}).services == {
        "db": {"image": "x"},
        "web": {"depends_on": {"db": {"condition": "service_healthy", "required": False}}},
    }


def test_links_are_dependencies_unless_they_form_a_cycle():
    services = load_text("services: {a: {links: ['b:alias']}, b: {links: [a]}}").services
    assert [(name, list(service.get("depends_on", ()))) for name, service in services.items()] == [
        ("b", []),
        ("a", ["b"]),
    ]


def test_options_that_compose_prints_for_a_named_volume_are_accepted():
    volume = "{type: volume, source: data, target: /data, bind: {selinux: z}, volume: {}}"
    stack = load_text(f"{WEB}    volumes: [{volume}]\nvolumes: {{data: }}")
    (mount,) = service_body(stack, "s", "web")["TaskTemplate"]["ContainerSpec"]["Mounts"]
    assert (mount["Source"], stack.warnings) == ("s_data", [])


@pytest.mark.parametrize(
    ("ports", "published"),
    [
        ("['80:80', '80:80']", [80]),
        ("[{target: 80, published: 90-91}]", [90, 91]),
        ("[{target: 80, published: ''}]", [None]),
    ],
)
def test_ports_may_repeat_or_have_a_range_in_the_long_form(ports, published):
    found = load_text(f"{WEB}    ports: {ports}").services["web"]["ports"]
    assert [port.get("published") for port in found] == published
