"""The firewall of a whole machine, which rejects everything that the manual does not open."""

import re

from tests.support.documents import DOCS

RULES = "etc/iptables/rules.v4"


def ports_of_manual() -> list[str]:
    """The TCP ports in the first column of the table in docs/install.md."""
    section = (
        (DOCS / "install.md").read_text().partition("\n## Firewall\n")[2].partition("\n## ")[0]
    )
    cells = re.findall(r"^\|([^|]*)\|", section, re.MULTILINE)
    return re.findall(r"\b\d+\b", " ".join(cells))


def rules() -> str:
    """The file that Debian's iptables-persistent loads at each boot."""
    accepted = ["-i lo", "-m conntrack --ctstate ESTABLISHED,RELATED"]
    accepted += [f"-p tcp --dport {port}" for port in ports_of_manual()]
    lines = [f"-A INPUT {match} -j ACCEPT" for match in accepted]
    return "\n".join(["*filter", *lines, "-A INPUT -j REJECT", "COMMIT", ""])


def opening(port: int | str, protocol: str = "tcp") -> str:
    """The commands that open a port for good."""
    return f"iptables -I INPUT -p {protocol} --dport {port} -j ACCEPT; iptables-save >/{RULES}"


def closing(port: int | str) -> str:
    """The commands that take back the rule which opens a TCP port."""
    return f"iptables -D INPUT -p tcp --dport {port} -j ACCEPT; iptables-save >/{RULES}"
