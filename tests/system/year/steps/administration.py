"""What people and packages do to a protected service, as docs/protected-services.md allows."""

import json

from tests.system.year.model import HOSTS, UNITS
from tests.system.year.site import WITHIN, Site
from tests.system.year.table import each, step

DOWNLOAD = "[ -e nginx.deb ] || { apt-get download nginx; mv nginx_*.deb nginx.deb; }"
_REPACK = """rm -rf new; dpkg-deb -R nginx.deb new
sed -i '/^Version:/s/$/+{}/' new/DEBIAN/control; dpkg-deb -Znone -b new nginx-new.deb"""
_CERTIFICATE = "/etc/ssl/private/year.pem"
_RENEW = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=year \
    -days 90 -keyout {_CERTIFICATE} -out {_CERTIFICATE} 2>&1
printf 'ssl_certificate%s {_CERTIFICATE};' '' _key >/etc/nginx/conf.d/year.conf"""


def _with_nginx(**more):
    return lambda model: each(**more) if "nginx" in model.running and not model.third_host else []


def _units(model):
    groups = [group for group in model.running if group in ("nginx", "database")]
    return each(group=groups, host=HOSTS, verb=("restart", "reload", "stop"))


def _actions(site: Site) -> int:
    """Return how often Holdfast has restarted or moved anything, or has told of an outage."""
    lines = site.desk.run("holdfast events --since all --json").splitlines()
    types = [json.loads(line)["type"] for line in lines]
    acts = ("recovery_started", "decision_made", "incident_opened")
    return sum(act in name for name in types for act in acts)


def _harmless(site: Site, group: str, host: str, script: str) -> None:
    """Run a script, after which the group is where it was, without any action of Holdfast's."""
    owner, actions = site.owner(group), _actions(site)
    if owner.name == host:
        site.disturbs(groups=[group])
    site.machines[host].run(script, within=WITHIN)
    site.check()
    assert (site.owner(group), _actions(site)) == (owner, actions)


@step(2, _units, planned=False)
def systemctl(site: Site, group: str, host: str, verb: str) -> None:
    unit, machine = UNITS[group], site.machines[host]
    if machine is not site.owner(group):
        _harmless(site, group, host, f"systemctl {verb} {unit} || [ {verb} = reload ]")
    elif verb != "stop":
        _harmless(site, group, host, f"systemctl {verb} {unit}")
    else:
        site.disturbs(groups=[group])
        machine.run(f"systemctl stop {unit}")
        if "stop_holds" in site.applied.partition(f'unit = "{unit}"')[2].partition("\n[")[0]:
            site.until("`status` fails", lambda: "stays stopped" in str(site.status()[1]["wrong"]))
            assert machine.run(f"systemctl show -P ActiveState {unit}") == "inactive\n"
            _harmless(site, group, host, f"systemctl start {unit}")


@step(1, _with_nginx(first=HOSTS))
def upgrade_package(site: Site, first: str) -> None:
    script = f"{DOWNLOAD}; {_REPACK.format(_actions(site))}; dpkg -i nginx-new.deb"
    for host in sorted(HOSTS, key=lambda name: name != first):
        _harmless(site, "nginx", host, script)


@step(1, _with_nginx())
def install_late(site: Site) -> None:
    """The standby gets the package after Holdfast."""
    [standby] = [host for host in HOSTS if site.machines[host] is not site.owner("nginx")]
    site.machines[standby].run("dpkg --remove --force-depends nginx 2>&1", within=WITHIN)
    _harmless(site, "nginx", standby, f"{DOWNLOAD}; dpkg -i nginx.deb")
    site.desk.run("holdfast try nginx")


@step(1, _with_nginx(host=HOSTS, what=("certificate", "setting")))
def edit_file(site: Site, host: str, what: str) -> None:
    """A file is changed on one host, and `group sync` brings it to the other."""
    site.desk.run("holdfast try nginx")
    file = _CERTIFICATE if what == "certificate" else "/etc/nginx/nginx.conf"
    edit = _RENEW if what == "certificate" else f"echo '# by {host}' >>{file}"
    _harmless(site, "nginx", host, f"{edit}; systemctl try-reload-or-restart nginx")
    site.desk.run(f"holdfast group sync nginx /etc/nginx /etc/ssl {file} --from {host} --yes")
    first, second = (site.machines[name].run(f"cat {file}") for name in HOSTS)
    assert first == second
    site.disturbs(groups=["nginx"])
    site.desk.run("holdfast switchover nginx")
