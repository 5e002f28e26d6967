"""Makes a folder like that of `holdfast init` from what the survivors have.

It is made aside, and takes the place of the old one only when it is needed. Every function raises
HoldfastError or OSError.
"""

import secrets
from pathlib import Path

import msgspec

from holdfast.channels import files as channel_files
from holdfast.client.findings import Finding
from holdfast.config.model import ClusterFile
from holdfast.console.config import copies
from holdfast.console.config.verified import MEMORY
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.home import OPERATOR_PLACES, Home, Settings
from holdfast.console.deploy.machine import ETC, as_bytes, read_file
from holdfast.console.disaster.survivors import Machines, Survivor, decoded
from holdfast.console.provision import certificates, conversion, credentials, key_list, shutting_out
from holdfast.console.provision.files import delete_folder, folder, write
from holdfast.console.provision.operators import now
from holdfast.console.provision.permissions import PEOPLE
from holdfast.keys import operators, pins, route_tokens
from holdfast.rescue.mark import REBUILT
from holdfast.structs import replace

_OF_OLD_KEYS = ("operator@*", "nbd@*", "rotation.d", MEMORY, copies.BASE)


def with_new_keys(out: Path, text: str, machines: Machines) -> None:
    """No old key counts. The lists go on from the old ones, so no place takes those back."""
    delete_folder(out)
    revision, revoked, serial, retired = 0, set[str](), 0, dict[str, operators.Operator]()
    for name, survivor in machines.survivors.items():
        found = survivor.found["secrets"]
        listed = decoded(found.get(pins.FILE), pins.Pins())
        people = decoded(found.get(operators.FILE), operators.Operators())
        revision, serial = max(revision, listed.revision), max(serial, people.serial)
        revoked |= {
            *listed.revoked,
            *decoded(found.get(operators.REGISTER), dict[str, str]()).values(),
        }
        revoked |= {pin for holder in listed.client for pin in listed.of(holder)}
        for one in people.operators:
            retired[one.key] = replace(one, retired=True, retired_at=now(), configurations={})
        # Its successor takes the names of `init --san` from it.
        write(folder(folder(out) / name) / "server.pem", as_bytes(found.get("server.pem", "")))
    people = operators.Operators(serial=serial, operators=list(retired.values()))
    write(out / operators.FILE, msgspec.json.encode(people), 0o644)
    write(
        out / pins.FILE,
        msgspec.json.encode(pins.Pins(revision=revision, revoked=sorted(revoked))),
        0o644,
    )
    write(out / pins.SYSTEM_TOKEN, secrets.token_hex(32))
    certificates.succeed_authority(out, b"")
    credentials.initialise(parsed(text), out, tls=True, renew=True)
    for name in machines.absent:
        shutting_out.shut_out(out, name)


def with_old_keys(out: Path, text: str, machines: Machines, source: Survivor) -> None:
    """The survivors keep their keys, and trust a new authority and operator's key beside them."""
    delete_folder(out)
    found = source.found["secrets"]
    for name in found.keys() & {*key_list.LISTS, route_tokens.FILE, pins.SYSTEM_TOKEN, REBUILT}:
        write(folder(out) / name, as_bytes(found[name]))
    tls = "ca.pem" in found
    both = certificates.succeed_authority(out, as_bytes(found["ca.pem"])) if tls else b""
    for name, survivor in machines.survivors.items():
        survivor.write_keys(out / name)
        if tls:
            write(out / name / "ca.pem", both, 0o644)
    conversion.convert_folder(out)
    register = key_list.read_register(out)
    key_list.write_register(
        out, {user: key for user, key in register.items() if user not in PEOPLE}
    )
    credentials.initialise(parsed(text), out, tls=tls)
    for name in (*machines.absent, *machines.blank):
        shutting_out.shut_out(out, name)


def settings_of(source: Survivor, user: str) -> Settings:
    """As far as that host shows those of the lost folder."""
    found = source.found["secrets"]
    named = found.get(OPERATOR_PLACES, source.place if "operator/ca.pem" in found else "")
    return Settings(image=source.found["image"] or None, ssh_user=user, operators=named.split())


def complete(out: Path, text: str, machines: Machines, settings: Settings, old: Path) -> None:
    """Add the settings, the operator's own secret files, and the bundles."""
    cluster, found = parsed(text), dict[str, dict[str, str]]()
    for place, survivor in machines.survivors.items():
        for path, content in survivor.found["secrets"].items():
            where, _, name = path.rpartition("/")
            if where == channel_files.FOLDER or f"{ETC}/secrets/{path}" in text:
                found.setdefault(where or place, {})[name] = content
    # A lost host needs the files that the configuration names, and a witness those for fencing.
    named = {n: one for place in machines.survivors for n, one in found.get(place, {}).items()}
    fencing = {Path(d.secret_file or "").name for one in cluster.nodes.values() for d in one.fence}
    for place in cluster.places().keys() - machines.survivors.keys():
        found[place] = {
            n: one for n, one in named.items() if place in cluster.nodes or n in fencing
        }
    for where in (*cluster.places(), channel_files.FOLDER):
        kept = {path.name: read_file(path) for path in (old / where).glob("*") if path.is_file()}
        for name, content in (found.get(where, {}) | kept).items():
            ours = shutting_out.KEY_FILES.fullmatch(name) or name in key_list.LISTS
            if channel_files.is_valid(name) and (where == channel_files.FOLDER or not ours):
                write(folder(out / where) / name, as_bytes(content))
    Home(out).keep_settings(settings)
    Home(out).keep(text)
    copies.note_seen(out, as_bytes(text))


def missing_channel_files(home: Path, cluster: ClusterFile) -> list[Finding]:
    """The channels whose files were lost with the notifiers. They fail at their first message."""
    return [
        Finding(f"the channel {channel} lacks its file: write {path}, and run `holdfast deploy`")
        for channel, section in cluster.notifications.channels.items()
        for name in section.files().values()
        if not (name.startswith("/") or (path := channel_files.located(name, home)).exists())
    ]


def put_in_place(new: Path, home: Path, aside: Path) -> None:
    """Move the old folder's keys to `aside`, and the new ones in. It can be repeated."""
    if not new.exists():
        return
    if not (aside / "complete").exists():
        names = {one.name for one in new.iterdir()}
        names |= {one.name for pattern in _OF_OLD_KEYS for one in home.glob(pattern)}
        for name in (one for one in names if (home / one).exists()):
            (home / name).rename(folder(aside) / name)
        write(folder(aside) / "complete", "")
    for path in list(new.iterdir()):
        path.rename(home / path.name)
    new.rmdir()
