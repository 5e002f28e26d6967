"""The system's packages that a place needs, and their installation on a blank machine.

The deb and rpm packages take their dependencies from the same tables.
"""

import re

from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.console.deploy.machine import CLUSTER, ETC
from holdfast.console.deploy.remote import Remote
from holdfast.kinds.filesystem.needs import packages

_FOR_VOLUMES = ("mkfs.ext4", "fusermount3", "nbdfuse", "rsync")
_VOLUMES_APT, _VOLUMES_DNF = packages(_FOR_VOLUMES)
APT = {
    "unpacking": ["tar", "gzip"],
    "TLS": ["ca-certificates"],
    "volumes": [*_VOLUMES_APT, "libnss-wrapper", "nbd-client"],  # RHEL has nbd only in EPEL
    "fencing": ["fence-agents", "ipmitool", "snmp"],
}
DNF = {
    "unpacking": ["tar", "gzip"],
    "TLS": ["ca-certificates"],
    "volumes": _VOLUMES_DNF,
    "fencing": ["fence-agents-all"],
}
_HAS_AUTHORITIES = "[ -e /etc/ssl/certs/ca-certificates.crt ] || [ -e /etc/pki/tls/cert.pem ]"
# Nothing is removed, and needrestart restarts nothing. A new machine may still be updating itself.
_APT_GET = (
    "DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qq -o DPkg::Lock::Timeout=300"
)
_INSTALL = {
    "apt-get": f"{_APT_GET} install --no-install-recommends --no-upgrade --no-remove",
    "dnf": "dnf --quiet --assumeyes install",
}


def needs(cluster: ClusterFile, place: str) -> dict[str, str]:
    """The rows of the tables that the place needs, each with a shell's test that it is met."""
    tests = {"unpacking": _has("tar", "gzip"), "TLS": _HAS_AUTHORITIES}
    if place in cluster.nodes:
        tests["volumes"] = f"{_has(*_FOR_VOLUMES)} && ({_has('nbd-client')} || ! {_has('apt-get')})"
    if _agents(cluster) and place in cluster.cluster.all_voters():
        tests["fencing"] = _has(*_agents(cluster))
    return tests


def _agents(cluster: ClusterFile) -> list[str]:
    """No package brings an agent that is given by its path, or Holdfast's own."""
    named = {device.agent for node in cluster.nodes.values() for device in node.fence}
    return sorted(filter(re.compile(r"fence_(?!holdfast)\w+").fullmatch, named))


def _has(*programs: str) -> str:
    return " && ".join(f"command -v {one}" for one in programs)


async def install(remote: Remote, cluster: ClusterFile) -> None:
    """On a machine that is no place yet. A failure only warns: later steps name what they lack."""
    lacking = [
        f"{{ {test}; }} >/dev/null 2>&1 || echo {row}"
        for row, test in needs(cluster, remote.place).items()
    ]
    managers = f"for one in {' '.join(_INSTALL)}; do command -v $one >/dev/null && echo $one; done"
    _, said = await remote.shell("\n".join([f"[ -e {ETC / CLUSTER} ] && exit", managers, *lacking]))
    manager = next((one for one in said.splitlines() if one in _INSTALL), None)
    rows = [one for one in said.splitlines() if one in APT]
    if manager is None or not rows:
        return
    table = APT if manager == "apt-get" else DNF
    report(f"{remote.place}: installing with {manager} what it lacks for {', '.join(rows)}")
    if manager == "apt-get":
        await remote.shell(f"{_APT_GET} update")  # old lists may do, too
    for row in rows:  # one at a time: RHEL has its fence agents in a repository of their own
        choices = [" ".join(table[row])]
        if row == "fencing":
            # Most agents have a package of their own, except in Debian 12. All together are large.
            own = (
                f"fence-agents{one.removeprefix('fence').replace('_', '-')}"
                for one in _agents(cluster)
            )
            choices.insert(0, " ".join(own))
        script = " || ".join(f"{_INSTALL[manager]} {one}" for one in choices)
        failed, said = await remote.shell(script)
        if failed:
            last = said.strip().rpartition("\n")[2]
            report(f"{remote.place}: {choices[-1]} not installed: {last}", style="yellow")
