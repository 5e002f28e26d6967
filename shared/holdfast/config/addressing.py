"""A group on a node where it has another address (`address_on`). Pure."""

from urllib.parse import urlsplit

from holdfast.config.model import Group, Resource
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import Check, CommandCheck, HttpCheck, TcpCheck
from holdfast.structs import replace


def resources_on(group: Group, node: str) -> dict[str, Resource]:
    """With that node's addresses, also in the checks that name the usual ones."""
    found, moved = dict(group.resources), {}
    for name, one in group.resources.items():
        if isinstance(one, AddressResource):
            found[name] = there = one.on_node(node)
            if there.address != one.address:
                moved[one.address.partition("/")[0].lower()] = there.address.partition("/")[0]
    for name, one in found.items() if moved else ():
        found[name] = replace(one, checks=[_check(check, moved) for check in one.checks])
    return found


def _check(check: Check, moved: dict[str, str]) -> Check:
    match check:
        case TcpCheck(host=host):
            return replace(check, host=moved.get(host.lower(), host))
        case CommandCheck(command=words):
            return replace(check, command=[moved.get(word.lower(), word) for word in words])
        case HttpCheck(url=url) if new := moved.get((parts := urlsplit(url)).hostname or ""):
            login, at, _ = parts.netloc.rpartition("@")
            host = (f"[{new}]" if ":" in new else new) + (f":{parts.port}" if parts.port else "")
            return replace(check, url=parts._replace(netloc=login + at + host).geturl())
        case _:
            return check
