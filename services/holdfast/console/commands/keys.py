"""`holdfast keys`: list the keys of a cluster, shut a place out, and admit it again."""

import contextlib
from pathlib import Path

import msgspec
from cyclopts import App

from holdfast.bus.certificates import held
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.console import verdict
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.keys import revocation
from holdfast.console.keys.distribution import KeyFolder, find, opened
from holdfast.console.keys.rotation.procedure import NAMES_ONLY, USUAL, How, What, carry_out
from holdfast.console.provision import key_list
from holdfast.errors import HoldfastError
from holdfast.keys import operators, pins

app = App(name="keys", help="List, revoke and replace the cluster's keys.")


class Holder(msgspec.Struct, frozen=True, kw_only=True):
    """A place or a person. The fields are keys of `--json`."""

    name: str
    kind: str
    """`host`, `witness`, `person`, or `removed` for a place that has left the cluster."""
    shut_out: bool
    listed: bool
    """Whether only the certificates in `pins` count for it."""
    keys: list[str]
    pins: list[str]
    expires: str | None
    """When the first of its certificates in the key folder does."""


@app.command(name="list")
def list_(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """List the keys that the local key folder accepts.

    `holdfast doctor` shows whether a place has an older list.

    Parameters
    ----------
    json
        Print the result as JSON, with the public keys and the pins in full.
    """
    folder = find(which)
    listed = pins.read(folder.path)
    holders, revision = _holders(folder, listed), listed.revision if listed else 0
    if json:
        print_json(revision=revision, tls=folder.tls, holders=holders)
        return 0
    table = Table("NAME", "KIND", "KEYS", "EXPIRES", "CERTIFICATES", box=None, pad_edge=False)
    for one in holders:
        expires = (one.expires or "-")[:10]
        table.add_row(one.name, one.kind, str(len(one.keys)), expires, _certificates(folder, one))
    console = Console(markup=False)
    console.print(table)
    console.print(f"revision {revision}")
    for place in listed.shut_out if listed else ():
        for gap in revocation.remaining_access(folder, place):
            console.print(gap, style="yellow")
    return 0


def _holders(folder: KeyFolder, listed: pins.Pins | None) -> list[Holder]:
    register, people = key_list.read_register(folder.path), operators.read(folder.path).bus_keys()
    people += [("reader", key) for user, key in register.items() if user.split("+")[0] == "reader"]
    keys = [*((key_list.place_of(user), key) for user, key in register.items()), *people]
    kinds = dict.fromkeys(folder.cluster.nodes, "host")
    kinds |= dict.fromkeys(folder.cluster.witnesses, "witness")
    kinds |= {one: "removed" for one in key_list.places_in(folder.path) if one not in kinds}
    kinds |= {name: "person" for name, _ in people}
    found = []
    for name, kind in kinds.items():
        shut_out = listed is not None and name in listed.shut_out
        where = folder.path / name
        ends = [one.ends for one in (*held(where), *held(where / operators.OPERATOR))]
        found.append(
            Holder(
                name=name,
                kind=kind,
                shut_out=shut_out,
                listed=listed is not None and name not in listed.unlisted,
                keys=[key for holder, key in keys if holder == name and not shut_out],
                pins=listed.of(name) if listed else [],
                expires=min(ends).isoformat() if ends and not shut_out else None,
            )
        )
    return found


def _certificates(folder: KeyFolder, holder: Holder) -> str:
    if holder.shut_out:
        return "revoked"
    if not folder.tls:
        return "none: the bus has no TLS"
    return " ".join(one[:12] for one in holder.pins) if holder.listed else "any of the authority"


@app.command
@framed
@with_reason("keys revoke")
async def revoke(place: str, /, *, force: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Revoke the keys and certificates of a place, without contacting that place.

    Nothing is restarted, and you can run the command again at any time.

    The command exits with 0 if the place is shut out, and 2 after a refusal or an error. It exits
    with 1 if the place still has access somewhere, and then says where and what to do.

    Parameters
    ----------
    place
        The host or witness.
    force
        Revoke the keys even if the place runs groups, or the majority needs its vote.
    """
    with opened(which) as folder:
        new = place not in key_list.shut_out(folder.path)
        return exit_code(await revocation.revoke(folder, place, force=force), changed=new)


@app.command
@framed
@with_reason("keys admit")
async def admit(
    place: str, package: Path | None = None, /, *, which: Which = DEFAULT_CLUSTER
) -> int:
    """Give a revoked place new keys, and restart it.

    The keys are sent to the machine at the place's address, so make sure that this machine is
    yours.

    The command exits with 0 if the place is admitted, 1 if some places do not know its new keys
    yet, and 2 after a refusal or an error.

    Parameters
    ----------
    place
        The host or witness, repaired or on a new machine.
    package
        The archive of the cluster's version, if the machine lacks that version.
    """
    with opened(which) as folder:
        return await revocation.admit(folder, place, package)


@app.command
@framed
@with_reason("keys rotate")
async def rotate(
    *names: str, what: What = NAMES_ONLY, how: How = USUAL, which: Which = DEFAULT_CLUSTER
) -> int:
    """Replace keys, the route token or the certificate authority, one place at a time.

    Nothing is restarted, and the cluster works after each step. If the command is interrupted, run
    it again.

    The command exits with 0 if the rotation is complete, or has paused so that people can fetch
    their folders. It exits with 1 if you decline or a step fails, and 2 if it refuses to begin.

    Parameters
    ----------
    names
        The places, operators, NBD clients or `reader` whose keys and certificates are replaced.
    """
    code = await carry_out(names, what, how, which)
    if code == 0:
        with contextlib.suppress(HoldfastError):
            async with connected(where := which.find()) as bus:
                await verdict.mention(bus, where.cluster)
    return code
