"""What a team's Dockerfile may have, and what the engine gets in its place."""

import pytest

from pyswarm.daemon.api.team_dockerfile import Refused, TeamDockerfile


def read(text: str, **args: str) -> TeamDockerfile:
    return TeamDockerfile(text, args, "linux/amd64", "team=1")


def for_engine(text: str, **args: str) -> list[str]:
    dockerfile = read(text, **args)
    return dockerfile.text({image: f"<{image}>" for image in dockerfile.images}).splitlines()


def test_engine_gets_ids_stage_numbers_and_one_line_for_each_instruction():
    text = """# syntax=docker/dockerfile:1
ARG VERSION=24 FLAVOUR="slim"
ARG BASE=node:${VERSION}-$FLAVOUR
from --platform=$BUILDPLATFORM ${BASE} as Build\r
RUN npm ci \\
  # a comment

  && npm run build
FROM build AS test
FROM nginx
LABEL org.opencontainers.image.title="The shop" "version"=2
COPY --link --chown=1:1 --from=BUILD /app/dist /www
COPY --from=ghcr.io/astral-sh/uv:0.9 /uv /bin/
ADD site.tar.gz $HOME/
"""
    assert for_engine(text, VERSION="26") == [
        'ARG VERSION=24 FLAVOUR="slim"',
        "ARG BASE=node:${VERSION}-$FLAVOUR",
        *("FROM <node:26-slim> AS build", "LABEL team=1", "RUN npm ci   && npm run build"),
        *("FROM build AS test", "LABEL team=1"),
        *("FROM <nginx:latest>", "LABEL team=1"),
        'LABEL org.opencontainers.image.title="The shop" "version"=2',
        "COPY --from=0 --chown=1:1 /app/dist /www",
        "COPY --from=<ghcr.io/astral-sh/uv:0.9> /uv /bin/",
        "ADD site.tar.gz $HOME/",
    ]


@pytest.mark.parametrize(
    "text",
    [
        "FROM scratch AS app\nCOPY --from=app / /",
        "FROM scratch\nCOPY --from=app / /\nFROM scratch AS app",
        "FROM app AS app",
        "FROM scratch\nCOPY --fr\\\nom=app / /",
        "FROM scratch\nRUN true\nFR\\\n# comment\nOM app",
    ],
)
def test_name_that_is_no_earlier_stage_is_pulled(text: str):
    assert read(text).images == ["app:latest"]


@pytest.mark.parametrize(
    "name",
    ["pyswarm-build.invalid/blog/web", "pyswarm.invalid/blog/web:sha-1", "3fa9c1d2e4b5", "localhost:5000/app", "'app'"],
)
@pytest.mark.parametrize("text", ["FROM NAME", "ARG BASE\nFROM $BASE", "FROM scratch\nCOPY --from=NAME / /"])
def test_images_of_the_node_are_refused(text: str, name: str):
    with pytest.raises(Refused):
        read(text.replace("NAME", name), BASE=name)


@pytest.mark.parametrize(
    ("instruction", "reason"),
    [
        ("RUN --mount=type=cache,target=/root/.cache make", "RUN --mount=type=cache"),
        ("RUN --mount=type=secret,id=key make", "RUN --mount=type=secret"),
        ("run \\\n --network=host make", "RUN --network=host"),
        ("RUN --security=insecure make", "RUN --security"),
        ("RUN cat <<EOF", "heredoc"),
        ("COPY --chmod=755 a /", "COPY --chmod"),
        ('COPY --from="app" a /', "COPY --from"),
        ('COPY --link \u00a0--from="app" a /', "COPY --from"),
        ("COPY --from=7 a /", "the image 7"),
        ("ADD http://example.test/a /", "ADD with a URL"),
        ("ADD --chown=1:1 a $SOURCE /", "ADD with a URL or a variable"),
        ('ADD ["http\\u003a//example.test/a","/"]', "ADD with a URL"),
        ("ONBUILD RUN true", "the instruction ONBUILD"),
        ("INCLUDE other", "the instruction INCLUDE"),
        ("LABEL a=1 com.docker.swarm.task.id=2", "the label com.docker.swarm.task.id"),
        ('LABEL "IO.pyswarm.team"=blog', "the label IO.pyswarm.team"),
        ("LABEL $KEY=1", "another form"),
        ("LABEL a=1\u00a0pyswarm.b=2", "another form"),
        ("FROM --platform=linux/arm64 alpine", "--platform=linux/arm64"),
        ("# escape=`", "escape character"),
        pytest.param("RUN " + "x" * 70_000, "more than", id="long"),
    ],
)
def test_what_is_not_known_to_be_safe_is_refused(instruction: str, reason: str):
    with pytest.raises(Refused, match=reason):
        read(f"FROM scratch\n{instruction}\n")
