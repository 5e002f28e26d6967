"""`group sync` has Debian's Apache and sshd test their new files on a standby."""

import pytest

from tests.system.apps.scenario import prepare
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(2)]
SITE = """
mkdir -p /var/www/shop/public; echo open >/var/www/shop/public/index.html
sed -i s,/var/www/html,/var/www/shop/public, /etc/apache2/sites-available/000-default.conf
systemctl restart apache2
mkdir -p /etc/letsencrypt/renewal; echo authenticator = apache >/etc/letsencrypt/renewal/shop.conf
"""
SFTP = """
mkdir -p /etc/sftp/conf.d; printf 'Port 2222\\nInclude /etc/sftp/conf.d/*\\n' >/etc/sftp/sshd_config
sed 's,/usr/sbin/sshd,& -f /etc/sftp/sshd_config,; /^Alias/d' /lib/systemd/system/ssh.service \
    >/etc/systemd/system/sftp.service
systemctl daemon-reload
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as site:
        prepare(site)
        packages = ("apache2", "certbot", "e2fsprogs", "fuse3", "libnbd-bin", "rsync")
        site.on_each(lambda host: host.install("--no-install-recommends", *packages), site.hosts)
        yield site


def sync(host, group):
    return host.does(f"COLUMNS=500 holdfast group sync {group} --yes", within=600)


def assert_only_a_sound_file_is_copied(site, group, file, sound_line):
    alpha, beta = site.hosts
    site.holdfast(f"try {group}")
    alpha.run(f"echo NoSuchKeyword yes >{file}")
    code, said = sync(alpha, group)
    assert (code, "fails its configuration test with the new files" in said) == (1, True), said
    beta.run(f"test ! -e {file}")
    alpha.run(f"echo {sound_line} >{file}")
    code, said = sync(alpha, group)
    assert code == 0, said
    assert beta.run(f"cat {file}").strip() == sound_line


def test_apaches_warning_of_a_moved_document_root_excuses_no_error(site):
    alpha, beta = site.hosts
    site.on_each(lambda host: host.run(SITE), site.hosts)
    beta.run("systemctl stop apache2; rm -r /var/www/shop/public")
    protect = "holdfast protect apache2 --move-data --data /var/www/shop --size 128MiB --yes"
    alpha.run(protect, within=900)
    renews = [host.does("systemctl is-active certbot.timer")[0] == 0 for host in site.hosts]
    assert renews == [True, False]  # certbot's plugin would start Apache on the standby
    assert_only_a_sound_file_is_copied(
        site, "apache2", "/etc/apache2/sites-enabled/later.conf", "Timeout 200"
    )


def test_sshd_is_tested_where_its_runtime_folder_is_gone(site):
    alpha, beta = site.hosts
    site.on_each(lambda host: host.run(SFTP), site.hosts)
    beta.run("systemctl stop ssh; test ! -e /run/sshd")
    alpha.run("systemctl start sftp; holdfast protect sftp --local-data --yes", within=900)
    assert_only_a_sound_file_is_copied(site, "sftp", "/etc/sftp/conf.d/later", "MaxSessions 5")
