"""Adding or removing a network: new certificates, and a restart of each place's bus, over ssh."""

from pathlib import Path

from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.config.live import differing, layout
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.machine import CLUSTER
from holdfast.console.deploy.rollout import begin
from holdfast.console.deploy.running import Options, require_unchanged
from holdfast.console.provision import certificates
from holdfast.console.provision.encryption import has_tls
from holdfast.errors import HoldfastError


def due(folder: Path, old: ClusterFile, new: ClusterFile) -> bool:
    """Whether the layout is to change in its networks alone, and `folder` can reach the places.

    The folder's file changes last, so it also tells of a change that was cut short.
    """
    home = Home(folder)
    if not (folder / CLUSTER).exists():
        return False
    keys = differing(layout(old), layout(new))
    if same(old, new):
        try:
            keys = differing(layout(parsed(home.text())), layout(new))
        except HoldfastError:
            return False  # a mistake in that copy must not block other changes
    return bool(keys) and all(key[0] == "networks" or key[2:] == ("addresses",) for key in keys)


async def change(text: str, base: int, options: Options) -> None:
    """Bring the places to the networks of this cluster file. Raises HoldfastError.

    `base`: the last configuration when the plan was shown.
    """
    async with begin(options, "config apply") as rollout:
        old, new = parsed(await rollout.in_use()), parsed(text)
        require_unchanged(rollout.base or 0, base)
        networks = {*old.network_names(), *new.network_names(), *parsed(rollout.text).networks}
        rollout.text = text
        await rollout.survey()
        rollout.need_all()
        if has_tls(rollout.home.path):
            await rollout.try_new_certificates()
            certificates.renew(new.places(), (), rollout.home.path, {})
        await rollout.prepare()
        # A network is whole only when the last place has restarted.
        (await rollout.cluster()).ignored |= {f"path-{name}" for name in networks}
        await rollout.change()
        await rollout.finish()
