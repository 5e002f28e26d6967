"""What the arguments of `holdfast keys rotate` mean in a key folder."""

from collections.abc import Sequence

from holdfast.console.deploy.preflight import in_order
from holdfast.console.keys.distribution import KeyFolder
from holdfast.console.keys.rotation.plan import Scope
from holdfast.console.provision import key_list, nbd_clients
from holdfast.console.provision.credentials import READER
from holdfast.errors import HoldfastError
from holdfast.keys import operators


def chosen(
    folder: KeyFolder, names: Sequence[str], *, token: bool, authority: bool, everything: bool
) -> Scope:
    """Raises HoldfastError for a name or an option that this cluster has no use for."""
    if authority and not folder.tls:
        cure = "leave it out: --all replaces all that such a cluster has"
        raise HoldfastError("this cluster has no TLS", place="--authority", cure=cure)
    known = _holders_by_name(folder)
    for name in names:
        if name in key_list.shut_out(folder.path):
            cure = "it has no keys to replace; `holdfast manual keys` says how to admit it again"
            raise HoldfastError("this place is shut out", place=name, cure=cure)
        if name not in known:
            cure = f"one of: {', '.join(known)}"
            raise HoldfastError("nobody of this name has keys", place=name, cure=cure)
    # An authority is checked at the handshake only: new keys end the open connections, too.
    wanted = known if everything or authority else names
    return Scope(
        holders=sorted({holder for name in wanted for holder in known[name]}),
        token=token or everything,
        authority=authority or (everything and folder.tls),
    )


def _holders_by_name(folder: KeyFolder) -> dict[str, list[str]]:
    """A place hides an operator of the same name, who can be named as `operator@NAME`."""
    active = [one for one in operators.read(folder.path).operators if not one.retired]
    known: dict[str, list[str]] = {}
    for one in active:
        known.setdefault(one.name, []).append(one.user)
    clients = nbd_clients.listed(folder.path)
    own = [*(one.user for one in active), READER, *clients, *folder.places()]
    return known | {name: [name] for name in own}


def order(folder: KeyFolder) -> list[str]:
    """The places, witnesses first. Raises HoldfastError if the keys of one are elsewhere."""
    for place in folder.places():
        if not (folder.path / place).is_dir():
            cure = "copy the place's secrets folder back here, or use `holdfast restore`"
            raise HoldfastError("is missing", place=str(folder.path / place), cure=cure)
    return in_order(folder.places(), folder.cluster)
