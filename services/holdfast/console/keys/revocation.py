"""Shuts a place out of a running cluster, and lets it in again. Both raise HoldfastError."""

import contextlib
from pathlib import Path

from holdfast.client.configurations import Revision, ask_places
from holdfast.client.connection import connected
from holdfast.client.leader import LEADER_WITHIN, read_status
from holdfast.client.terminal import report
from holdfast.config.model import ClusterFile
from holdfast.console.config.verified import Verifier, trusted
from holdfast.console.deploy.drivers import Place, driver_for
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.machine import SERVICES, as_text
from holdfast.console.deploy.remote import NoAnswer
from holdfast.console.frame.endings import Unchanged
from holdfast.console.keys import consequences
from holdfast.console.keys.distribution import KeyFolder, distribute, try_new_certificates
from holdfast.console.provision import key_list, shutting_out
from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply


async def revoke(folder: KeyFolder, place: str, *, force: bool) -> int:
    """The place is not contacted. Returns the exit code: 1 while it can still get in."""
    if place not in {*folder.cluster.places(), *key_list.places_in(folder.path)}:
        cure = f"one of: {', '.join(folder.cluster.places())}"
        raise HoldfastError("there is no such place", place=place, cure=cure)
    in_use, status = await _ask(folder)
    if status is None:
        report("no leader answers: it is not known which voters and groups run", style="yellow")
    cluster = in_use.cluster() if in_use else folder.cluster
    shut_out = key_list.shut_out(folder.path)
    if not force and place not in shut_out:
        for found in consequences.objections(cluster, status, place, shut_out):
            raise HoldfastError(found.problem, place=found.key, cure=found.cure)
    if folder.setup == "deployed":
        Home(folder.path).take_operator_key(place, exposed=True)
    shutting_out.shut_out(folder.path, place)
    outcome = await distribute(folder)
    if outcome.done:
        report(f"{', '.join(outcome.done)}: the keys of {place} are refused")
    for sentence in consequences.effects(cluster, status, place):
        report(sentence)
    tell_known_secrets(cluster, place)
    gaps = remaining_access(folder, place)
    for gap in gaps:
        report(gap, style="yellow")
    return max(outcome.report(), bool(gaps))


def tell_known_secrets(cluster: ClusterFile, place: str) -> None:
    """Name what the operator should change if the machine is in other hands."""
    if known := consequences.known_secrets(cluster, place):
        report(f"{place} still knows these. If it is in other hands, change what can be changed:")
        for one in known:
            report(f"  {one}")


def remaining_access(folder: KeyFolder, place: str) -> list[str]:
    """The ways in that a place has although it is shut out, as sentences."""
    gaps = [] if folder.tls else [consequences.WITHOUT_TLS.format(place=place)]
    if Home(folder.path).knows_operator_key(place):
        gaps.append(
            f"{place} has the operator's key, which runs commands as root on every host. Replace "
            "it now: `holdfast keys rotate operator`."
        )
    return gaps


async def _ask(folder: KeyFolder) -> tuple[Revision | None, StatusReply | None]:
    """The configuration in use and the leader's view. Both commands must work without them."""
    in_use, status = None, None
    with contextlib.suppress(HoldfastError):
        async with connected(folder.target) as bus:
            status = await read_status(bus, LEADER_WITHIN)
            found = trusted(await Verifier(bus, folder.target).examine())
            found.cluster()  # one that this version cannot read counts as unknown
            in_use = found
    return in_use, status


async def admit(folder: KeyFolder, place: str, package: Path | None) -> int:
    """New keys for a place that is shut out, and a restart with them. Returns the exit code."""
    if place not in folder.cluster.places():
        cure = f"one of: {', '.join(folder.cluster.places())}; or `holdfast node add`"
        raise HoldfastError("there is no such place", place=place, cure=cure)
    if place in folder.places():
        cure = (
            "`holdfast keys rotate` replaces its keys, and `holdfast deploy` finishes an admission"
        )
        with contextlib.suppress(HoldfastError):
            async with connected(folder.target) as bus:
                if await ask_places(bus, [place]):  # so it has got its keys
                    raise Unchanged(f"{place} is admitted already")
        raise HoldfastError("is not shut out", place=place, cure=cure)
    shutting_out.require_new_keys_possible(folder.path)
    await try_new_certificates(folder, place)
    others = folder.places()
    if folder.setup == "deployed":
        return await _admit_over_ssh(folder, place, package, others)
    local = LocalCluster.of(folder.path.parent).place(place) if folder.setup == "local" else None
    if local:
        await local.kill()
    shutting_out.give_new_keys(folder.path, folder.cluster, place)
    outcome = await distribute(folder, others if folder.setup == "manual" else None)
    if local:
        await local.start()
        local.close()
        report(f"{place} runs with new keys", style="green")
    elif folder.setup == "compose":
        report(f"{place} has new keys. Restart its containers: `docker compose restart ...`")
    else:
        report(f"{place} has new keys. Copy {folder.path / place} to its secrets folder, run")
        report("`holdfast bus-config` there, and restart its nats-server and all its services.")
    return outcome.report()


async def _admit_over_ssh(
    folder: KeyFolder, place: str, package: Path | None, others: list[str]
) -> int:
    home = Home(folder.path, package)
    driver = driver_for(home)
    # On the place, an older file would count as an edit, and override the settings in use.
    in_use, _ = await _ask(folder)
    text = as_text(in_use.text) if in_use else home.text()
    remote, steps, files = home.remote(text, place), driver.steps, home.bundle(text, place)
    try:
        await driver.equip(remote, folder.cluster)
        machine = Place(place, remote, await remote.run(steps.inspect_machine, files))
    except NoAnswer:  # it is down, or is installed without ssh
        shutting_out.give_new_keys(folder.path, folder.cluster, place)
        return (await distribute(folder)).report()
    # It may have missed an upgrade. The folder knows the cluster's image, but not its archive.
    upgrade = bool(package or home.settings().image)
    environment = await driver.provide(machine, upgrade=upgrade, host=place in folder.cluster.nodes)
    stale = await remote.run(steps.check, files, environment)
    shutting_out.give_new_keys(folder.path, folder.cluster, place)
    outcome = await distribute(folder, others)
    report(f"{place}: starting with new keys")
    files = home.bundle(text, place)
    services = [one for one in SERVICES if one in {*stale, *machine.found["running"]}]
    await remote.run(steps.start, files, environment, services)
    await remote.run(steps.ready, files)
    report(f"{place} runs with new keys", style="green")
    if in_use is None:
        cure = "run `holdfast deploy` when a leader answers"
        report(f"{place} has this folder's cluster file, which may be old: {cure}", style="yellow")
    return outcome.report()
