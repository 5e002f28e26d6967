"""The status of a DRBD resource, parsed from `drbdsetup events2` (DRBD 8.4 and 9)."""

from dataclasses import dataclass

UP_TO_DATE = "UpToDate"
_WITHOUT_DISK = ("Diskless", "Failed", "Detaching")


@dataclass(frozen=True, slots=True)
class Status:
    """One resource on this node, in DRBD's own words. The default is one that is not up."""

    role: str = ""
    suspended: str = "no"
    minor: str = ""
    disk: str = "Diskless"
    size: int = 0
    connection: str = "StandAlone"
    replication: str = "Off"
    peer_role: str = "Unknown"
    peer_disk: str = "DUnknown"
    out_of_sync: int = 0
    """Bytes, as `size`."""
    pending: int = 0
    """Requests that the peer has not confirmed."""

    @property
    def primary(self) -> bool:
        """Whether it can be written here."""
        return self.role == "Primary"

    @property
    def attached(self) -> bool:
        """Whether the disk below it is in use."""
        return self.disk not in _WITHOUT_DISK

    @property
    def connected(self) -> bool:
        """Past the handshake: a split brain is `Connected` for a moment, too."""
        return self.connection == "Connected" and self.replication != "Off"

    @property
    def mirrored(self) -> bool:
        """Whether the peer has the present data, and is sent every write."""
        return self.connected and (self.replication, self.peer_disk) in (
            ("Established", UP_TO_DATE),
            ("VerifyS", UP_TO_DATE),
            ("VerifyT", UP_TO_DATE),
        )

    @property
    def resyncing(self) -> bool:
        """In either direction."""
        return self.replication.startswith(("Sync", "PausedSync"))

    @property
    def frozen(self) -> bool:
        """Whether reads and writes wait until the peer is fenced."""
        return "fencing" in self.suspended.split(",")


def parse(text: str) -> Status:
    """From `events2 --now --statistics RESOURCE`. What is missing counts as not well."""
    found = {
        kind: fields for verb, kind, fields in map(_line, text.splitlines()) if verb == "exists"
    }
    resource, device, connection, peer = (
        found.get(kind, {}) for kind in ("resource", "device", "connection", "peer-device")
    )
    down = Status()
    return Status(
        role=resource.get("role", down.role),
        suspended=resource.get("suspended", down.suspended),
        minor=device.get("minor", down.minor),
        disk=device.get("disk", down.disk),
        size=_count(device, "size") * 1024,
        connection=connection.get("connection", down.connection),
        replication=peer.get("replication", down.replication),
        peer_role=connection.get("role", down.peer_role),
        peer_disk=peer.get("peer-disk", down.peer_disk),
        out_of_sync=_count(peer, "out-of-sync") * 1024,
        pending=_count(peer, "pending"),
    )


def reports_split_brain(line: str) -> bool:
    """DRBD has no state for it: it calls a handler, and drops the connection."""
    verb, kind, fields = _line(line)
    return (verb, kind, fields.get("helper")) == ("call", "helper", "split-brain")


def _line(line: str) -> tuple[str, str, dict[str, str]]:
    verb, kind, *words = *line.split(), "", ""
    return verb, kind, dict(word.split(":", 1) for word in words if ":" in word)


def _count(fields: dict[str, str], key: str) -> int:
    value = fields.get(key, "")
    return int(value) if value.isdecimal() and len(value) < 20 else 0
