"""Recognises the firewall of a machine, and words the commands that open ports in it. Pure.

The caller runs `SCRIPT` as root on that machine, where it only reads, and passes its output on.
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

SCRIPT = """\
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
exec 2>/dev/null
echo '#addresses'; ip -o address
if firewall-cmd --state >/dev/null; then
    echo '#firewalld'; firewall-cmd --get-default-zone; firewall-cmd --get-active-zones
fi
echo '#ufw'; ufw status
echo '#nft'; nft --terse list ruleset
for program in iptables ip6tables; do
    # Listing would load the modules of a table that is not in use.
    in_use=/proc/net/${program%tables}_tables_names
    if $program --version | grep -q nf_tables || grep -qx filter $in_use; then
        echo "#$program"; $program -S INPUT
    fi
done
echo '#files'; ls -d /etc/sysconfig/nftables.conf /etc/sysconfig/iptables
:"""
_NAME = r"[A-Za-z_][\w.-]{0,63}"
_TABLE = re.compile(rf"^table (inet|ip6?) ({_NAME}) \{{.*?^\}}", re.MULTILINE | re.DOTALL)
_CHAIN = re.compile(rf"^\tchain ({_NAME}) \{{(.*?)^\t\}}", re.MULTILINE | re.DOTALL)
_REFUSES = re.compile(r"\b(drop|reject)\b", re.IGNORECASE)
_FOR_EVERY_SENDER = (
    r"meta l4proto (tcp|6)|ip protocol tcp|ct state new|counter|(packets|bytes) \d+"
    r'|log( prefix ".*")?'
)
_REFUSES_THE_REST = re.compile(
    rf"policy drop;|^\s*(({_FOR_EVERY_SENDER}) )*(drop|reject)\b"
    r"|^-P INPUT DROP|^-A INPUT (-p tcp )?-j (DROP|REJECT)",
    re.MULTILINE,
)


@dataclass(frozen=True)
class _Filter:
    """Rules that every incoming packet has to pass, and how to open the ports in them."""

    rules: str
    cure: str


def cure(listing: str, ports: Collection[int], addresses: Collection[str]) -> str:
    """What opens the TCP ports at the machine's addresses; empty if no firewall is recognised."""
    pieces = re.split(r"^#(\w+)$\n?", listing, flags=re.MULTILINE)
    parts = dict(zip(pieces[1::2], pieces[2::2], strict=True))
    numbers = [str(port) for port in sorted(ports)]
    cures = []
    if zones := _zones(parts, addresses):
        options = " ".join(f"--add-port={number}/tcp" for number in numbers)
        commands = (
            f"firewall-cmd{lasting} --zone={zone} {options}"
            for zone in zones
            for lasting in ("", " --permanent")
        )
        cures.append(f"run `{' && '.join(commands)}`")
    versions = {"6" if ":" in address else "" for address in addresses}
    filters = list(_of_nftables(parts, numbers, versions))
    if parts.get("ufw", "").startswith("Status: active"):
        # ufw does not prepend a rule that it has with another action, but it replaces that.
        rule = f"{','.join(numbers)}/tcp"
        has_it = re.search(rf"^{rule} +(DENY|REJECT) +Anywhere\b", parts["ufw"], re.MULTILINE)
        cures.append(f"run `ufw {'allow' if has_it else 'prepend allow'} {rule}`")
    else:
        filters += _of_iptables(parts, numbers, versions)
    # A packet must pass every filter. Those that only ban some senders are the last suspects.
    named = re.compile(rf"\b({'|'.join(numbers)})\b")
    likely = [
        found
        for found in filters
        if _REFUSES_THE_REST.search(found.rules)
        or any(named.search(rule) and _REFUSES.search(rule) for rule in found.rules.splitlines())
    ]
    if not likely and not cures:
        refusing = [found for found in filters if _REFUSES.search(found.rules)]
        likely = refusing if len(refusing) == 1 else []
    return "; and ".join([*cures, *(found.cure for found in likely[:2])])


def _zones(parts: dict[str, str], addresses: Collection[str]) -> list[str]:
    """The zones of firewalld in which the interfaces with these addresses lie."""
    default, _, active = parts.get("firewalld", "").partition("\n")
    if not re.fullmatch(r"[\w-]+", default):
        return []
    links = re.findall(r"^\d+: (\S+)\s+inet6? ([^/\s]+)", parts.get("addresses", ""), re.MULTILINE)
    interface_of = {address: interface for interface, address in links}
    listed = re.findall(r"^([\w-]+).*\n\s+interfaces: (.*)", active, re.MULTILINE)
    zone_of = {interface: zone for zone, interfaces in listed for interface in interfaces.split()}
    return sorted({zone_of.get(interface_of.get(address), default) for address in addresses})


def _of_nftables(
    parts: dict[str, str], numbers: list[str], versions: set[str]
) -> Iterator[_Filter]:
    folder = "/etc/sysconfig" if "nftables" in parts.get("files", "") else "/etc"
    matched = numbers[0] if len(numbers) == 1 else f"{{ {', '.join(numbers)} }}"
    families = {"inet", *(f"ip{version}" for version in versions)}
    for table in _TABLE.finditer(parts.get("nft", "")):
        family, name = table.groups()
        for chain, rules in _CHAIN.findall(table[0]):
            of_iptables = (name, chain) == ("filter", "INPUT") and parts.get(f"{family}tables")
            managed = of_iptables or name == "firewalld"
            if family in families and "type filter hook input" in rules and not managed:
                command = f"nft 'insert rule {family} {name} {chain} tcp dport {matched} accept'"
                lasting = f"put that rule first in the chain in {folder}/nftables.conf"
                yield _Filter(_with_targets(rules, table[0]), f"run `{command}`, and {lasting}")


def _with_targets(rules: str, table: str) -> str:
    """The rules of a chain, followed by those of the chains that it jumps to."""
    targets = re.findall(rf"\b(?:jump|goto) ({_NAME})", rules)
    return "\n".join([rules, *(more for name, more in _CHAIN.findall(table) if name in targets)])


def _of_iptables(
    parts: dict[str, str], numbers: list[str], versions: set[str]
) -> Iterator[_Filter]:
    for program in (f"ip{version}tables" for version in sorted(versions)):
        command = f"{program} -I INPUT -p tcp -m multiport --dports {','.join(numbers)} -j ACCEPT"
        on_red_hat = "iptables" in parts.get("files", "")
        save = f"service {program} save" if on_red_hat else "netfilter-persistent save"
        lasting = f"save the rules, as with {save}"
        yield _Filter(parts.get(program, ""), f"run `{command}`, and {lasting}")
