"""Gives a service the same host name on every node, for data that is named after the host.

systemd can do that only from version 258 on. So the distribution's nss_wrapper is preloaded, which
replaces gethostname(3), and the service gets an /etc/hosts in which that name is this node.
"""

import socket
from pathlib import Path

from holdfast.local import image

VARIABLE = "NSS_WRAPPER_HOSTNAME"
LIBRARY = "libnss_wrapper.so"
DROP_IN = f"""\
# Made by Holdfast: the data of this service is named after the host {{name}}.
# Without this file the service does not find its data, so `holdfast unprotect` keeps it.
[Service]
Environment=LD_PRELOAD={LIBRARY} NSS_WRAPPER_DISABLE_DEEPBIND=1 {VARIABLE}={{name}}
BindReadOnlyPaths={{hosts}}:/etc/hosts
"""


def foreign(name: str) -> str:
    """The name, unless this node has it anyway."""
    return "" if name == socket.gethostname() else name


def missing(name: str) -> str:
    """Why this node could not give a service that name; empty if it could."""
    usr = Path(image.host_root() + "/usr")
    patterns = (f"lib*/{LIBRARY}", f"lib/*-linux-*/{LIBRARY}")
    if not foreign(name) or any(any(usr.glob(one)) for one in patterns):
        return ""
    return (
        f"the service needs the host name {name}, and {LIBRARY} is not installed: run "
        "`apt-get install libnss-wrapper`, or `dnf install nss_wrapper-libs`"
    )


def hosts(name: str, original: str) -> str:
    """The node's /etc/hosts, in which only a loopback address has the name. Pure."""
    short = name.partition(".")[0].lower()
    own, lines = list[str](), list[str]()
    for address, *names in filter(
        None, (one.split("#")[0].split() for one in original.split("\n"))
    ):
        own += [one for one in names if one.partition(".")[0].lower() == short]
        if others := [one for one in names if one not in own]:
            lines.append(" ".join([address, *others]))
    return "\n".join([*lines, " ".join(dict.fromkeys(["127.0.0.1", *own, name, short])), ""])
