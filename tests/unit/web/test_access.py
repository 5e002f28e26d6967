"""The section `[web]`, where pages are served, tokens, and the limits on attempts."""

import socket
from ipaddress import ip_address
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.client import sign_in
from holdfast.client.sign_in import NOBODY, Claim, Person
from holdfast.client.web_sites import LISTEN, URLS, sites
from holdfast.config.check import problems
from holdfast.config.model import ClusterFile
from holdfast.config.web import Web, WebUser, origin
from holdfast.console.provision import credentials
from holdfast.console.provision.bus_config import render
from holdfast.console.sandbox import web_pages
from holdfast.errors import HoldfastError
from holdfast.failover_decider.inputs.codec import without_options
from holdfast.keys import operators
from holdfast.structs import replace
from holdfast.web.core import attempts
from holdfast.web.core.attempts import Attempt
from holdfast.web.core.origins import browser_address
from tests.support.decider_world import cluster

ANN = {"ann": WebUser(password=NOBODY, may="act")}


def with_web(**keys) -> ClusterFile:
    return replace(cluster(), web=Web(**keys))


@pytest.mark.parametrize(
    ("keys", "at_fault"),
    [
        ({"listen": "all", "users": ANN, "urls": {"beta": "https://Beta.example/"}}, []),
        ({"urls": {"beta": "http://localhost:9000"}}, []),
        ({"listen": "address"}, ["web.listen"]),
        ({"urls": {"beta": "https://beta.example"}}, ["web.urls"]),
        ({"urls": {"beta": "http://beta.example"}, "users": ANN}, ["web.urls.beta"]),
        ({"urls": {"beta": "https://a; script-src *"}}, ["web.urls.beta"]),
        ({"proxies": ["127.0.0.1", "fd00::/64"]}, []),
        ({"proxies": ["nginx", "10.0.0.1/8", "::/0"]}, [f"web.proxies[{n}]" for n in range(3)]),
        ({"places": ["bta"]}, ["web.places[0]"]),
        ({"certificate": "/a.pem"}, ["web.key"]),
        ({"users": {"ann": WebUser(password="in the clear")}}, ["web.users.ann.password"]),
        ({"users": {"a n": WebUser(password=NOBODY)}}, ["web.users.a n"]),
    ],
)
def test_the_section_is_checked(keys: dict, at_fault: list[str]) -> None:
    assert [one.key for one in problems(with_web(**keys)) if one.key.startswith("web")] == at_fault


@settings(max_examples=150)
@given(st.sampled_from(["http://", "https://", ""]), st.text("aB.:[]1809/@ ;\n", max_size=12))
def test_an_origin_is_its_own_origin_and_fits_into_a_header(scheme: str, rest: str) -> None:
    if (found := origin(scheme + rest)) is not None:
        assert origin(found) == found
        assert not set(found) & set(" ;@\n")


def test_two_places_do_not_share_a_port_and_the_variables_name_only_loopback() -> None:
    urls = {name: site.url for name, site in sites(cluster(), {}).items()}
    assert urls == {"beta": "http://127.0.0.1:8470", "gamma": "http://127.0.0.1:8471"}
    published = sites(cluster(), {URLS: "alpha=http://127.0.0.1:9000", LISTEN: "0.0.0.0:8470"})
    assert [(one.url, one.host, one.port) for one in published.values()] == [
        ("http://127.0.0.1:9000", "0.0.0.0", 8470)
    ]
    with pytest.raises(HoldfastError, match="loopback"):
        sites(cluster(), {URLS: "alpha=http://192.0.2.1:8470"})


def test_a_cluster_on_this_machine_avoids_a_port_that_is_taken(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        file = with_web(port=port, places=["beta"])
        urls = web_pages.prepare(file, tmp_path, wanted=True)
    site = sites(file, web_pages.environment(tmp_path))["beta"]
    assert (site.url, site.port != port) == (urls["beta"], True)
    assert web_pages.prepare(file, tmp_path, wanted=False) == {}
    assert web_pages.environment(tmp_path) is None


def test_stored_keys_without_those_of_the_page_still_configure_the_bus(tmp_path: Path) -> None:
    credentials.initialise(cluster(), tmp_path)
    keys = {
        user: key for user, key in credentials.read_register(tmp_path).items() if "web@" not in user
    }
    assert "web@" not in render(cluster(), "alpha", keys, store="/store")


def test_no_hash_reaches_a_snapshot_or_the_journal() -> None:
    assert "scrypt" not in repr(without_options(with_web(users=ANN)))


def test_a_token_counts_only_from_its_signer_until_its_end_and_the_next_password(
    tmp_path: Path,
) -> None:
    file = with_web(users=ANN)
    credentials.initialise(file, tmp_path)
    keys, listed = credentials.read_register(tmp_path), operators.read(tmp_path)
    claim = Claim(name="ann", until=100.0, signer="web@beta", basis=sign_in.basis_of(NOBODY))

    def counts(
        claim: Claim, by: str, *, name: str = "w", now: float = 99.0, link: bool = False
    ) -> bool:
        token = sign_in.token(claim, name, credentials.seed_file(tmp_path, by))
        signers = listed.bus_keys() if link else sign_in.session_signers(file, keys)
        return sign_in.claim_of(token, "w", signers, now) == claim

    assert counts(claim, "web@beta")
    assert not counts(claim, "web@beta", now=100.0)
    assert not counts(claim, "web@beta", name="another")
    assert not counts(claim, "web@beta", link=True)
    assert not counts(claim, "web@alpha")
    assert not counts(replace(claim, signer="reader"), "reader")
    assert not counts(replace(claim, signer="operator"), "operator")
    assert counts(replace(claim, signer="operator"), "operator", link=True)

    assert sign_in.person_of(claim, file, listed) == Person(name="ann", may="act")
    demoted = with_web(users={"ann": WebUser(password=NOBODY)})
    assert sign_in.person_of(claim, demoted, listed) == Person(name="ann", may="look")
    changed = with_web(users={"ann": WebUser(password=NOBODY[:-1] + "1")})
    assert sign_in.person_of(claim, changed, listed) is None
    assert sign_in.person_of(claim, cluster(), listed) is None

    seed = credentials.seed_file(tmp_path, "operator")
    link = sign_in.link("w", seed, user="operator", login="bob", now=0.0)
    linked = sign_in.claim_of(link, "w", listed.bus_keys(), 1.0)
    assert sign_in.person_of(linked, file, listed).name == "bob (shared key)"
    borrowed = replace(linked, grant=replace(linked.grant, key=keys["web@beta"]))
    assert sign_in.person_of(borrowed, file, listed) is None
    retired = replace(listed, operators=[replace(one, retired=True) for one in listed.operators])
    assert sign_in.person_of(linked, file, retired) is None
    assert sign_in.claim_of(link, "w", retired.bus_keys(), 1.0) is None


@settings(max_examples=100)
@given(st.text(max_size=60) | st.from_regex(r"[\w-]{0,40}\.[0-9a-f]{0,8}", fullmatch=True))
def test_no_text_is_a_token(text: str) -> None:
    assert sign_in.claim_of(text, "w", [], 0.0) is None


def test_guessing_from_one_address_does_not_lock_a_person_out() -> None:
    guess = Attempt(at=0.0, name="ann", address="a")
    failed = [guess] * attempts.PER_NAME_AND_ADDRESS
    assert not attempts.allowed(failed, guess)
    assert attempts.allowed(failed, replace(guess, address="b"))
    assert attempts.allowed(failed, replace(guess, at=attempts.WINDOW))
    from_many = [replace(guess, address=str(number)) for number in range(attempts.PER_NAME)]
    assert not attempts.allowed(from_many, guess)
    of_many = [replace(guess, name=str(number)) for number in range(attempts.PER_ADDRESS)]
    assert not attempts.allowed(of_many, guess)


PROXIES = ["127.0.0.1", "10.1.0.0/24"]


@pytest.mark.parametrize(
    ("peer", "forwarded", "address"),
    [
        ("192.0.2.1", ["192.0.2.9"], "192.0.2.1"),
        ("127.0.0.1", [], "127.0.0.1"),
        ("127.0.0.1", ["192.0.2.9, 192.0.2.1"], "192.0.2.1"),
        ("::ffff:127.0.0.1", ["192.0.2.9", "192.0.2.1:4711, 10.1.0.5"], "192.0.2.1"),
        ("127.0.0.1", ["[2001:DB8::1]:4711"], "2001:db8::1"),
        ("127.0.0.1", ["192.0.2.9, unknown"], "127.0.0.1"),
    ],
)
def test_only_a_configured_proxy_names_the_browser(peer, forwarded, address):
    assert browser_address(peer, forwarded, PROXIES) == address


@settings(max_examples=150, derandomize=True)
@given(st.text("019af.:[]%, x", max_size=30))
def test_what_a_browser_writes_into_the_header_does_not_count(text):
    assert browser_address("127.0.0.1", [f"{text}, 192.0.2.1"], PROXIES) == "192.0.2.1"
    assert ip_address(browser_address("127.0.0.1", [text], PROXIES))
