"""What `group sync` copies, refuses and undoes. The suite `apps` has real services."""

import contextlib
import itertools
import os
import shutil
import struct
from unittest import mock

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.recovery import digests
from holdfast.recovery.served_certificates import tls_ports
from holdfast.recovery.shell.readiness import reading
from holdfast.recovery.sync import key_pairs, parcel, replacing
from holdfast.recovery.sync.entries import Scope
from holdfast.recovery.sync.planning import Changes
from tests.support.file_hosts import FileHost, key_pair

SCOPE, CONFIGURATION = Scope(configuration=["/etc/proxy"]), "/etc/proxy/proxy.cfg"
HOME, ACL = "/etc/letsencrypt", "system.posix_acl_access"
LIVE = f"{HOME}/live/shop"


@pytest.fixture
def alpha(tmp_path):
    return FileHost(tmp_path / "alpha", shop=4001)


@pytest.fixture
def beta(tmp_path):
    return FileHost(tmp_path / "beta", shop=4002)


def differing(alpha, beta):
    def compared(host):
        with host.entered():
            found = reading.read_files(["/etc/proxy"], reading.Task(moving=(), own=()))
        return found.digests | found.keys | found.folders

    ours, theirs = compared(alpha), compared(beta)
    return sorted(path for path in ours | theirs if ours.get(path) != theirs.get(path))


def planned(alpha, beta, files, scope=SCOPE, **options):
    """Return the changes, their problems and their description."""
    with alpha.entered():
        sent = parcel.gather(scope, files, **options)
    with beta.entered():
        changes = Changes(scope, sent.relocated())
        return changes, [*changes.problems()], "\n".join(changes.describe(content=True))


def copy(alpha, beta, files, **options):
    """Return the folder with the old files."""
    changes, problems, description = planned(alpha, beta, files, **options)
    assert (problems, "PRIVATE" in description, "hush" in description) == ([], False, False)
    with beta.entered(), replacing.locked():
        kept = replacing.keep(changes.old)
        with replacing.replaced(changes.new, replacing.Journal(changes.old, [])):
            return kept


def renew(host, number, days=None):
    certificate, key = key_pair(days or 30 * number)
    for name in ("cert", "fullchain", "privkey"):
        host.write(f"{HOME}/archive/shop/{name}{number}.pem", key if "key" in name else certificate)
        host.link(f"{LIVE}/{name}.pem", f"../../archive/shop/{name}{number}.pem")
    return certificate + key


def allow(file, user):
    """Do what `setfacl -m u:USER:r` does to a file of mode 0600."""
    rows = [(1, 6, -1), (2, 4, user), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    value = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *row) for row in rows)
    os.setxattr(file, ACL, value)
    return value


@pytest.mark.parametrize(
    ("settings", "certificate", "key"),
    [
        ("crt /etc/ssl/private/a.pem", "/etc/ssl/private/a.pem", "/etc/ssl/private/a.pem.key"),
        (
            "crt-base /etc/ssl/private\ncrt a.crt",
            "/etc/ssl/private/a.crt",
            "/etc/ssl/private/a.crt.key",
        ),
        ("ssl-load-extra-del-ext\ncrt /srv/a.crt", "/srv/a.crt", "/srv/a.key"),
        ("crt /srv/a.pem", "/srv/a.pem.ecdsa", "/srv/a.pem.ecdsa.key"),
        ("certificate /srv/a/public;\nkey /opt/a/hidden;", "/srv/a/public", "/opt/a/hidden"),
        ("", "/etc/proxy/certs/a.crt", "/etc/proxy/b"),
    ],
)
@pytest.mark.parametrize("passphrase", [b"", b"word"])
def test_a_certificate_brings_its_key(alpha, beta, settings, certificate, key, passphrase):
    for host, days in ((alpha, 90), (beta, 30)):
        host.write(CONFIGURATION, settings)
        for path, content in zip((certificate, key), key_pair(days, passphrase), strict=True):
            host.write(path, content)
    assert differing(alpha, beta) == sorted([certificate, key])
    copy(alpha, beta, [certificate], spared=[key])
    assert beta.files() == alpha.files()


def test_the_key_of_an_authority_stays_where_it_is(alpha, beta):
    alpha.write(CONFIGURATION, "ca-file /srv/pki/ca.crt")
    for name, content in zip(("crt", "key"), key_pair(90), strict=True):
        alpha.write(f"/srv/pki/ca.{name}", content)
    copy(alpha, beta, differing(alpha, beta))
    assert [path.name for path in (beta / "/srv/pki").iterdir()] == ["ca.crt"]


@pytest.mark.parametrize("fault", ["local key", "only a new certificate", "only a new key"])
def test_a_certificate_that_would_lose_its_key_is_refused(alpha, beta, fault):
    paths, old, new = ("/srv/a.crt", "/srv/a.key"), key_pair(30), key_pair(90)
    source = {"only a new certificate": (new[0], old[1]), "only a new key": (old[0], new[1])}
    for host, contents in ((beta, old), (alpha, source.get(fault, new))):
        host.write(CONFIGURATION, "\n".join(paths))
        for path, content in zip(paths, contents, strict=True):
            host.write(path, content)
    scope = Scope(configuration=["/etc/proxy"], own=[paths[1]] * (fault == "local key"))
    _, problems, _ = planned(alpha, beta, differing(alpha, beta), scope)
    assert [paths[0] in problem for problem in problems] == [True]


@pytest.mark.parametrize("layout", ["neighbour", "linked folder", "joined"])
def test_certbot_can_renew_on_the_target(alpha, beta, layout):
    joined = renew(alpha, 1)
    if layout == "joined":
        alpha.write(CONFIGURATION, "crt /etc/proxy/shop.pem")
        alpha.write("/etc/proxy/shop.pem", joined)
    else:
        folder = LIVE if layout == "neighbour" else "/etc/proxy/certs"
        alpha.write(CONFIGURATION, f"crt {folder}/fullchain.pem")
        alpha.link(f"{LIVE}/fullchain.pem.key", "privkey.pem")
        alpha.link("/etc/proxy/certs", LIVE)
    alpha.write(f"{HOME}/renewal/shop.conf", "account = 1f\ndns_x_credentials = /root/.dns/x.ini")
    alpha.write(f"{HOME}/accounts/acme.example/directory/1f/private_key.json", "hush")
    alpha.write(f"{HOME}/renewal-hooks/deploy/holdfast", "#!/bin/sh")
    alpha.write("/root/.dns/x.ini", "token = hush")
    (beta / "/etc/proxy").mkdir()
    if layout != "joined":
        beta.link("/etc/proxy/certs", LIVE)
    copy(alpha, beta, differing(alpha, beta))
    assert beta.files() == alpha.files()

    for number in (2, 3):  # certbot would go on with the highest number
        renew(beta, number, days=1)
    joined = renew(alpha, 2)
    if layout == "joined":
        alpha.write("/etc/proxy/shop.pem", joined)
    beta.write(hook := f"{HOME}/renewal-hooks/deploy/mail", "#!/bin/sh")
    copy(alpha, beta, [f"{LIVE}/fullchain.pem", hook])
    (beta / hook).unlink()
    assert beta.files() == alpha.files()


def test_a_newer_certificate_of_the_target_is_named(alpha, beta):
    for host, number in ((alpha, 1), (beta, 2)):
        host.write(CONFIGURATION, f"crt {LIVE}/fullchain.pem")
        renew(host, number)
    changes, _, _ = planned(alpha, beta, differing(alpha, beta))
    with beta.entered():
        assert f"{LIVE}/fullchain.pem" in changes.newer()


def test_an_acl_is_compared_and_copied_by_name_and_kept_with_the_old_file(alpha, beta):
    for host, user in ((alpha, 4001), (beta, 4002)):
        host.write(CONFIGURATION, "same")
        as_on_beta = allow(host / CONFIGURATION, user)
    assert differing(alpha, beta) == []
    old = allow(beta / CONFIGURATION, 4001)
    (alpha / "/etc/proxy").chmod(0o750)
    assert differing(alpha, beta) == ["/etc/proxy", CONFIGURATION]
    (beta / replacing.KEPT).mkdir(0o755, parents=True)
    kept = copy(alpha, beta, [CONFIGURATION])
    assert os.getxattr(beta / CONFIGURATION, ACL) == as_on_beta
    assert os.getxattr(beta / (kept + CONFIGURATION), ACL) == old
    assert (beta / replacing.KEPT).stat().st_mode & 0o777 == 0o700
    assert differing(alpha, beta) == []


def test_a_shared_folder_keeps_its_rights_and_passes_no_acl_on(alpha, beta):
    alpha.write(key := "/etc/ssl/private/a.key", "key")
    (folder := beta / "/etc/ssl/private").mkdir(0o700, parents=True)
    os.setxattr(folder, "system.posix_acl_default", value := allow(alpha / "/etc/group", 4002))
    copy(alpha, beta, [key])
    assert ACL not in os.listxattr(beta / key)
    assert folder.stat().st_mode & 0o777 == 0o700
    assert os.getxattr(folder, "system.posix_acl_default") == value


@pytest.mark.parametrize(("user", "there"), [(4001, None), (4005, 4005)])
def test_an_account_that_the_target_lacks_or_means_otherwise_is_refused(
    alpha, tmp_path, user, there
):
    alpha.write(CONFIGURATION, "text")
    allow(alpha / CONFIGURATION, user)
    _, problems, _ = planned(alpha, FileHost(tmp_path / "gamma", there), [CONFIGURATION])
    assert ["shop" in problem for problem in problems] == [True]


def test_a_link_to_a_missing_package_and_a_file_for_a_folder_are_refused(alpha, beta):
    alpha.write("/usr/share/proxy/module.cfg", "text")
    alpha.link("/etc/proxy/module.cfg", "/usr/share/proxy/module.cfg")
    alpha.write(CONFIGURATION, "text")
    (beta / CONFIGURATION).mkdir(parents=True)
    assert len(planned(alpha, beta, ["/etc/proxy/module.cfg", CONFIGURATION])[1]) == 2


@pytest.mark.parametrize("release", ["releases/1", "releases/2", "current", None])
def test_the_target_keeps_its_own_link_to_a_folder(alpha, beta, release):
    alpha.write("/srv/shop/releases/2/shop.ini", "new")
    alpha.link("/srv/shop/current", "releases/2")
    if release:
        beta.write(f"/srv/shop/{release}/program", "text")
    if release and release != "current":
        beta.link("/srv/shop/current", release)
    before = beta.files()
    copy(alpha, beta, ["/srv/shop/current/shop.ini"])
    assert (beta / "/srv/shop/current/shop.ini").read_text() == "new"
    if release:
        assert beta.files().keys() - before == {f"srv/shop/{release}/shop.ini"}
        assert (beta / "/srv/shop/current/program").exists()


def test_a_link_brings_neither_a_file_of_the_host_nor_one_that_the_target_keeps(alpha, beta):
    for host in (alpha, beta):
        host.write("/etc/shadow", host.root.name)
        host.write(CONFIGURATION, host.root.name)
    alpha.link("/etc/proxy/a", "../shadow")
    alpha.link("/etc/proxy/b", "proxy.cfg")
    copy(alpha, beta, ["/etc/proxy/a", "/etc/proxy/b"], spared=[CONFIGURATION])
    assert [(beta / f"/etc/proxy/{name}").read_text() for name in "ab"] == ["beta"] * 2


@pytest.mark.slow
@pytest.mark.parametrize("dies", [False, True])
def test_an_error_or_a_crash_at_any_step_leaves_no_mixture(alpha, beta, tmp_path, dies):
    for host, number in ((alpha, 2), (beta, 1)):
        host.write(CONFIGURATION, f"crt {LIVE}/fullchain.pem # {number}")
        renew(host, number)
    alpha.write("/etc/proxy/new/file", "text")
    before, files = beta.files(), differing(alpha, beta)
    shutil.copytree(beta.root, tmp_path / "before", symlinks=True)

    class Crash(BaseException):
        """Nothing is written after it."""

    def failing(at, calls, function):
        def call(*arguments, **options):
            if (number := next(calls)) == at or (dies and number > at):
                raise Crash if dies else OSError("no space")
            return function(*arguments, **options)

        return call

    for at in itertools.count():
        calls = itertools.count()
        with contextlib.suppress(Crash, OSError), contextlib.ExitStack() as patches:
            for name in ("replace", "mkdir", "rmdir", "unlink", "symlink", "chmod"):
                patches.enter_context(
                    mock.patch.object(os, name, failing(at, calls, getattr(os, name)))
                )
            patches.enter_context(mock.patch.object(os, "fsync"))
            copy(alpha, beta, files)
        with beta.entered(), replacing.locked():
            assert beta.files() in (before, alpha.files()), at
        if next(calls) <= at:
            break
        shutil.rmtree(beta.root)
        shutil.copytree(tmp_path / "before", beta.root, symlinks=True)
    assert beta.files() == alpha.files()
    assert at > 30


def test_only_ports_that_are_declared_as_tls_are_asked():
    lines = b"""
        bind :443
        bind 10.0.0.1:8443,[::]:9443 ssl crt /a.pem
        # bind :1 ssl
        server { listen 444 ssl; }
        listen 445;
    """
    assert tls_ports([lines]) == {8443, 9443, 444}
    assert tls_ports([b"Listen 80\n\tListen 443"]) == {443}


@seed(1)
@given(st.binary(max_size=200), st.sampled_from([b"CERTIFICATE", b"PRIVATE KEY"]))
def test_damaged_files_have_no_keys_and_break_no_parser(content, label):
    wrapped = b"-----BEGIN %s-----\n%s\n-----END %s-----" % (label, content, label)
    for text in (content, b"\x30" + content, wrapped, b"bind " + content):
        assert key_pairs.keys_in(text) == key_pairs.Keys()
        assert all(isinstance(port, int) for port in tls_ports([text]))
        assert len(digests.common_part(text, ["alpha"])) <= len(text)
