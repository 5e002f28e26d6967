"""Fixes which configurations a retired key has signed, so that no other one counts."""

from holdfast.bus.bus import Bus
from holdfast.client.configurations import Revision
from holdfast.client.connection import Target, connected
from holdfast.client.terminal import plain
from holdfast.console.config.sending import send
from holdfast.console.config.validation import New
from holdfast.console.config.verified import Verifier, trusted
from holdfast.console.provision.operators import now, save
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.operators import Operator
from holdfast.structs import replace


async def settle(where: Target) -> bool:
    """Ask the cluster about each retired key of the folder of `holdfast init` that is still open.

    Call it when the places know that the key is retired. Returns whether the list has changed,
    and must be distributed. Raises HoldfastError; it can be called again.
    """
    listed = operators.read(where.secrets)
    unsettled = {one.key for one in listed.operators if one.retired and one.configurations is None}
    if not unsettled:
        return False
    async with connected(where) as bus:
        verifier = Verifier(bus, where)
        in_use = await verifier.examine()
        remembered = await verifier.remembered(in_use)
        if in_use.latest and (not remembered or remembered[0].number < verifier.newest):
            trusted(in_use)  # what a decider leaves out would no longer count
        if remembered and (newest := remembered[0].signed) and newest.key in unsettled:
            await _sign_anew(bus, where, trusted(in_use))
    entries = [_settled(o, remembered) if o.key in unsettled else o for o in listed.operators]
    save(where.secrets, replace(listed, operators=entries))
    return True


def _settled(retired: Operator, remembered: list[Revision]) -> Operator:
    signed = {
        one.number: one.digest
        for one in remembered
        if not one.doubt and (one.signed is None or one.signed.key == retired.key)
    }
    return replace(retired, retired_at=now(), configurations=signed)


async def _sign_anew(bus: Bus, where: Target, in_use: Revision) -> None:
    """Apply the same text again, so that the configuration in use rests on an active key."""
    console = plain()
    console.print(f"{in_use.name} was signed with a retired key: signing the same text anew")
    new = New(name=in_use.name, text=in_use.text, cluster=in_use.cluster())
    if not await send(bus, where, new, in_use, f"{in_use.name}, signed anew", console):
        cure = "see `holdfast status`, correct that, and run this command again"
        raise HoldfastError("could not be signed anew", place=in_use.name, cure=cure)
