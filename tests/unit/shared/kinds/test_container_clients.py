"""Which containers a unit's command line runs."""

import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.kinds.container.clients import WORKING_DIR, Client, parse
from holdfast.kinds.container.models import PROJECT


@pytest.mark.parametrize(
    ("line", "found"),
    [
        ("/usr/bin/docker run --rm --name db postgres", [Client(names=("db",))]),
        ("docker container run --name=db postgres", [Client(names=("db",))]),
        ("env A=b podman start -a db", [Client(podman=True, names=("db",))]),
        ("docker run --rm redis", [Client(words=("--rm", "redis"))]),
        ("sh -ec 'docker rm db; exec docker run --name db x'", [Client(names=("db",))]),
        ("docker compose up -d", [Client(label=f"{WORKING_DIR}=/srv/shop")]),
        ("docker-compose -f ../blog/c.yaml up", [Client(label=f"{WORKING_DIR}=/srv/blog")]),
        ("docker compose -p shop up --pull never", [Client(label=f"{PROJECT}=shop")]),
        ("docker compose up web", []),
        ("docker compose run restore", []),
        ("docker exec db start cache", []),
        ("docker -H ssh://other start db", []),
        ("/usr/bin/nginx start db", []),
    ],
)
def test_command_lines(line, found):
    assert list(parse(shlex.split(line), "/srv/shop")) == found


WORDS = st.sampled_from(["sh", "-c", "docker", "compose", "run", "up", "start", "--name", "-f"])


@given(st.lists(WORDS | st.text(max_size=8), max_size=8))
def test_any_command_line_is_read_and_names_only_what_it_contains(argv):
    for client in parse(argv, "/"):
        assert [bool(client.names), bool(client.label), bool(client.words)].count(True) <= 1
        assert argv[0].endswith("sh") or all(name in " ".join(argv) for name in client.names)


@given(st.from_regex(r"[a-z][a-z0-9_.-]{0,12}", fullmatch=True), st.booleans())
def test_a_name_is_found_with_and_without_a_shell(name, shell):
    argv = ["docker", "run", "--name", name, "image"]
    argv = ["/bin/bash", "-c", shlex.join(argv)] if shell else argv
    assert list(parse(argv, "/")) == [Client(names=(name,))]
