"""Generated projects mean the same for both programs. PYSWARM_COMPOSE_EXAMPLES sets their number in each test."""

import json
import os
import re
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st

from tests.compose.comparison import compare, record
from tests.compose.samples import DEFINITIONS, ENV_FILES, VALUES, VARIABLES

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(0)]
generated = settings(
    max_examples=int(os.environ.get("PYSWARM_COMPOSE_EXAMPLES", "200")),
    suppress_health_check=list(HealthCheck),
    phases=[Phase.generate],  # Each example starts a process, so shrinking would take too long.
)

TAGS = st.sampled_from(["", "", "", "", "!reset ", "!override "])


def check(kind: str, files: dict[str, str], paths=("compose.yaml",), known={}) -> None:  # noqa: B006
    with TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve() / "project"
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        record(kind, compare(folder, paths, VARIABLES, ["chosen"]), known)


@st.composite
def service(draw, keys: list[str], tags: bool, *further: str) -> str:
    lines = list(further)
    for key in keys:
        if draw(st.integers(0, 4)):
            value = draw(st.sampled_from(VALUES[key]))
            tag = draw(TAGS) if tags and value[:1] in ("[", "{") else ""
            lines.append(f"{key}: {tag}{value}")
    return "".join(f"    {line}\n" for line in lines or ["hostname: h"])


@st.composite
def definitions(draw, complete: bool) -> str:
    text = ""
    for section, values in DEFINITIONS.items():
        if complete:
            text += f"{section}:\n  one: {values[0]}\n  two: {draw(st.sampled_from(values))}\n"
        elif not draw(st.integers(0, 3)):
            text += (
                f"{section}:\n  two: {draw(st.sampled_from(['', '!override ']))}{draw(st.sampled_from(values[1:]))}\n"
            )
    return text


KEYS = st.lists(st.sampled_from(sorted(VALUES)), min_size=2, max_size=5, unique=True)
DB = "  db: {image: db, networks: [two], secrets: [two], configs: [two], volumes: ['two:/two']}\n"
MERGES = {
    r"\.ports: .*Compose.*'published': '85'.*'published': '85'": "Compose keeps two ports that conflict",
}


@generated
@given(st.data(), KEYS, st.integers(1, 2), st.booleans())
def test_later_files_or_documents(data, keys, count, in_one_file):
    first = f"services:\n{DB}  web:\n{data.draw(service(keys, False, 'image: x'))}{data.draw(definitions(True))}"
    later = [
        f"services:\n  web:\n{data.draw(service(keys, True))}{data.draw(definitions(False))}" for _ in range(count)
    ]
    texts = ["---\n".join([first, *later])] if in_one_file else [first, *later]
    files = {f"{'sub/' * number}{number}.yml": text for number, text in enumerate(texts)}
    check("merges", files | ENV_FILES, list(files), MERGES)


@generated
@given(st.data(), KEYS, st.sampled_from(["extends", "include"]))
def test_extends_and_include(data, keys, kind):
    base, own = data.draw(service(keys, False, "image: x:$LIB")), data.draw(service(keys, True))
    # In a chain of three, Compose overlooks a value that equals the first one. So the third has other keys.
    other = data.draw(service([key for key in data.draw(KEYS) if key not in keys], True, "extends: web"))
    files = {**ENV_FILES, "lib/a.env": "A=lib\n", "lib/b.env": "Z=$A\n", "lib/.env": "LIB=1\n"}
    files["lib/base.yml"] = f"services:\n  web:\n{base}"
    start, extends = (
        ("include: [lib/base.yml]\n", "")
        if kind == "include"
        else ("", "    extends: {file: lib/base.yml, service: web}\n")
    )
    files["compose.yaml"] = (
        f"{start}services:\n{DB}  web:\n{extends}{own}  other:\n{other}{data.draw(definitions(True))}"
    )
    check(kind, files, known=MERGES)


def texts(*pieces: str, size: int = 7):
    return st.lists(st.sampled_from(pieces), max_size=size).map("".join)


NAMES = st.sampled_from(["SET", "EMPTY", "NONE", "A", "B"])
EXPRESSIONS = st.recursive(
    texts("a", " ", "$$", "$", "{", "}", "-", ":", "$1", "$SET", "${A}", "$NONE", "{{.x}}", "?", "+", size=3),
    lambda inner: (
        st.builds("${{{}{}{}}}".format, NAMES, st.sampled_from([":-", "-", ":+", "+", ":-", "?"]), inner)
        | st.lists(inner, max_size=3).map("".join)
    ),
    max_leaves=5,
)


def project(**keys) -> dict[str, str]:
    return {"compose.yaml": json.dumps({"services": {"web": {"image": "x", **keys}}})}


@generated
@given(st.lists(EXPRESSIONS, min_size=1, max_size=3))
def test_interpolation(values):
    check("interpolation", project(command=values))


@generated
@given(
    texts(
        "a",
        "b",
        "2",
        " ",
        " ",
        "\t",
        "\n",
        "#",
        "'x y'",
        '"x y"',
        "''",
        "\\n",
        "\\\\",
        '\\"',
        "\\ ",
        "$$(a b)",
        "`a b`",
        ";",
        "&&",
        ">",
        "|",
        "'",
        '"',
        "$$",
        "\u00a0",
        size=9,
    )
)
def test_command(text):
    check("commands", project(command=text))


BARE = texts(
    "a", " ", " #", "#", "=", ":", "\\n", "\\", "\t", "ü", "$$", "$A", "${B:-d}", "$SET", "$ ", "x'", 'x"', size=5
)
QUOTED = texts(
    "a", " #", "\n", "\\n", "\\\\", '\\"', "\\'", "\\$A", "$A", "$$", "\\0101", "\\09", "\\c", "\\x41", "\\t", size=5
)
ENV_VALUES = (
    BARE
    | EXPRESSIONS
    | st.builds("{0}{1}{0}{2}".format, st.sampled_from("'\""), QUOTED, st.sampled_from(["", " # c", "#c", " ", " C=1"]))
)
ENV_NAMES = st.sampled_from(["A", "B", "C", "SET", "a.b-c", "1[x]", "ü"])
ENV_LINES = (
    st.builds(
        "{}{}{}{}".format,
        st.sampled_from(["", "", " ", "export "]),
        ENV_NAMES,
        st.sampled_from(["=", "=", " = ", ": ", ":"]),
        ENV_VALUES,
    )
    | ENV_NAMES
    | st.sampled_from(["", "# a 'comment", "  #A=1"])
)
ENV_TEXTS = st.builds(
    lambda start, lines, end: start + "".join(line + end for line in lines),
    st.sampled_from(["", "", "\ufeff"]),
    st.lists(ENV_LINES, min_size=1, max_size=5),
    st.sampled_from(["\n", "\n", "\r\n"]),
)


@generated
@given(ENV_TEXTS, ENV_TEXTS, st.sampled_from(["env_file", "label_file"]))
def test_env_files_and_label_files(one, two, key):
    files = project(**{key: ["one.env", "two.env"]}, environment={"B": "own"})
    check("env files", {**files, "one.env": one, "two.env": two, ".env": "C=dot\n"})


@generated
@given(ENV_TEXTS)
@example("A:$B=1\n")
def test_dot_env_and_raw_format(text):
    files = project(command=["${A-unset}", "${B-unset}", "${C-unset}", "$SET"], environment=["a.b-c"])
    check(".env", {**files, ".env": text})
    check("raw env files", {**project(env_file=[{"path": "raw.env", "format": "raw"}]), "raw.env": text})


SCALARS = st.sampled_from(
    [
        "yes",
        "No",
        "on",
        "TRUE",
        "tRUE",
        "~",
        "null",
        "nULL",
        ".inf",
        "-.INF",
        ".nan",
        "1:30",
        "0.",
        "1e3",
        "1E+30",
        "=",
    ]
) | texts("0", "1", "7", "9", "0", "_", ".", "-", "+", "e", "x", "o", "b", "F", "12345678901", size=5).filter(
    lambda text: not re.fullmatch(r"-?|-[0_]+|\d{4}-\d\d?-\d\d?", text)
)


@generated
@given(st.lists(SCALARS, min_size=6, max_size=12))
def test_numbers_and_booleans_as_text(values):
    lines = "".join(f"  V{number}: {value}\n" for number, value in enumerate(values))
    web = "{image: x, environment: *values, labels: {<<: [*values], V0: a}}"
    text = f"x-values: &values\n{lines}services:\n  web: {web}\n"
    check("YAML values", {"compose.yaml": text})
