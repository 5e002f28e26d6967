"""Chooses the check of a service's port."""

from ipaddress import ip_interface

from holdfast import checks, structs
from holdfast.console.protect import processes
from holdfast.console.protect.draft import ANY, Found, local_checks
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import MysqlCheck, TcpCheck
from holdfast.wire.surveys import MOST

_MYSQL = frozenset({"mariadbd", "mysqld"})


async def choose(
    found: Found, address: AddressResource | None
) -> tuple[TcpCheck | None, list[str]]:
    """A check of one port that answers now, and a sentence for each port that must not get one.

    Where it can, the check uses the address that clients use.
    """
    public = {one.port for one in found.listeners if one.protocol == "tcp" and one.host in ANY}
    mysql, unchecked = not _MYSQL.isdisjoint(processes.names(found.pids)), dict[int, str]()
    for check in local_checks(found.listeners)[:MOST]:
        if mysql:  # it blocks a host that keeps connecting without logging in
            login = MysqlCheck(host=check.host, port=check.port)
            result = await checks.run(login)
            if result.ok:
                return login, []
            if result.unknown:
                unchecked[check.port] = (
                    f"port {check.port} is not checked, so a hang goes unnoticed: {result.reason}"
                )
                continue
        if (await checks.run(check)).ok:
            if address is not None and check.port in public:
                check = structs.replace(check, host=str(ip_interface(address.address).ip))
            return check, list(unchecked.values())
    return None, list(unchecked.values())
