"""`holdfast deploy` and `upgrade` install all places over ssh; `holdfast join` this machine."""

import sys
from pathlib import Path

from holdfast.applied.local_file import edited_settings
from holdfast.client import configurations
from holdfast.client.terminal import report
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.config.live import LIVE, fixed
from holdfast.config.problem import ConfigError
from holdfast.console.config import copies
from holdfast.console.deploy import (
    acceptance,
    containers,
    custody,
    installer,
    key_steps,
    machine,
    ports,
    previous,
    previous_facts,
)
from holdfast.console.deploy.archives import is_archive
from holdfast.console.deploy.bundle import parsed, read
from holdfast.console.deploy.drivers import Steps, side_by_side
from holdfast.console.deploy.machine import CLUSTER, as_bytes
from holdfast.console.deploy.operation import operation, preview, require_previous
from holdfast.console.deploy.restarts import planned, restart_all
from holdfast.console.deploy.rollout import Rollout
from holdfast.console.deploy.running import USUAL, Options
from holdfast.console.deploy.steps import Files, Found, manifest_of
from holdfast.console.frame.endings import exit_code
from holdfast.console.frame.results import framed
from holdfast.console.light_witness import installing, user_service
from holdfast.console.provision import certificates, credentials
from holdfast.errors import HoldfastError


@framed
async def deploy(package: Path | None = None, /, *, options: Options = USUAL) -> int:
    """Install and start every place over ssh, and wait until the cluster is healthy.

    In a running cluster, the command sets up places that are blank, and copies renewed
    certificates to the others. It also applies changed settings from the folder's cluster file.
    You can run it again at any time.

    The command exits with 0 if all places are deployed, and 2 after a refusal or an error.

    Parameters
    ----------
    package
        Holdfast's archive, or a folder with one for each processor. The default is
        $HOLDFAST_ARCHIVE, or the package that is installed here, with which blank machines also
        get its dependencies. Otherwise it is the archive that was named last, if it is unchanged.
    """
    async with operation(options, "deploy", package) as rollout:
        await require_previous(rollout)
        await preview(rollout)
        await rollout.survey()
        voters = parsed(rollout.text).cluster.voters
        if sum(one.runs for one in rollout.places if one.name in voters) * 2 > len(voters):
            rollout.text, changed = await _wanted(rollout)
            await ports.require_open(parsed(rollout.text), rollout.places)
            await rollout.prepare()
            keys = (one.remote.run(key_steps.has_newer_list, one.files) for one in rollout.places)
            rollout.changed |= changed or any(await side_by_side(keys))
            await rollout.change()
            if changed:
                await _apply(rollout)
        else:
            _require_one_file(rollout)
            await ports.require_open(parsed(rollout.text), rollout.places)
            await rollout.prepare(running=False)
            await rollout.start(rollout.places)
        await rollout.finish()
        custody.warn(rollout.home.path)
    return 0


@framed
async def upgrade(package: Path | None = None, /, *, to: str = "", options: Options = USUAL) -> int:
    """Install a newer or older version on every place, one place at a time.

    Every place must run the previous release or a later one.

    Groups keep running. The command stops at the first problem. Run it again to resume, or run it
    with --to to go back.

    The command exits with 0 if every place has the version, and 2 after a refusal or an error.

    Parameters
    ----------
    package
        Holdfast's archive, or a folder with one for each processor. The default is
        $HOLDFAST_ARCHIVE, or the package that is installed here. For places in containers, name an
        image.
    to
        Go to this version, which every machine must have kept from before an upgrade. For places
        in containers, it is the version of the named image, which a light witness gets too.
    """
    async with operation(options, "upgrade", package, to) as rollout:
        if not rollout.home.settings().image:
            if package and to:
                raise HoldfastError("contradicts --to", place=str(package), cure="give one only")
        elif package is None or is_archive(package):
            problem, cure = "the places run in containers", "name the new image"
            raise HoldfastError(problem, place=str(rollout.home.path), cure=cure)
        previous.require_installable("--to", to)
        previous.require_no_edits(await require_previous(rollout))
        rollout.text = await rollout.in_use()
        version = package or to or "the package of this command"
        await preview(rollout, f"Each place that has another version gets {version}.")
        await rollout.survey()
        _require_one_file(rollout)
        rollout.need_all()
        await rollout.prepare(upgrade=True)
        await rollout.change()
        rollout.driver.upgraded()
        await _extend_certificates(rollout)
        await rollout.finish(store=False)
    return 0


async def _extend_certificates(rollout: Rollout) -> None:
    """Renew the certificates of earlier versions, at whose end all groups would stop."""
    folder = rollout.home.path
    if not (ends := certificates.needless_end(folder)):
        return
    try:
        await rollout.try_new_certificates()
        credentials.initialise(parsed(rollout.text), folder, renew=True)
    except HoldfastError as error:  # the upgrade itself has succeeded
        problem = f"The certificates end on {ends:%F}, and cannot be renewed: {error}"
        remedy = f"Then run `holdfast init --renew --out {folder}`, and `holdfast deploy`."
        report(f"{problem}\n{remedy}", style="yellow")
    else:
        report(
            f"The certificates are renewed. Replace copies of operator/ and reader/ by {ends:%F}."
        )


async def _wanted(rollout: Rollout) -> tuple[str, bool]:
    """The file for the places, and whether it changes settings.

    The folder's file may be older than the cluster's, so it never changes groups.
    """
    in_use, file = await rollout.in_use(), str(rollout.home.path / CLUSTER)
    old, new = parsed(in_use), parsed(rollout.text)
    if problems := fixed(old, new):
        raise ConfigError(file, problems)
    cluster = await rollout.cluster()
    base = await _older_base(rollout, in_use)
    if not edited_settings(old, new, base):
        if not same(old, new):
            report(
                f"the configuration in use stays; the file that differs is kept as {file}.before"
            )
        return in_use, False
    if base or not all(same(getattr(old, key), getattr(new, key)) for key in (*LIVE, "volumes")):
        raise HoldfastError(
            "is stale, or its groups, volumes, notifications or monitor are not those in use",
            place=file,
            cure="begin with the file of `holdfast config show`, and use `holdfast config apply`",
        )
    steps = await planned(
        cluster.bus,
        await cluster.status(),
        old,
        new,
        may_move=cluster.may_move,
        anyway=cluster.move_anyway,
    )
    if steps.problems:
        raise ConfigError(file, steps.problems)
    return rollout.text, True


async def _older_base(rollout: Rollout, in_use: str) -> ClusterFile | None:
    """The configuration from which the folder's file was made, if that is not the one in use."""
    folder, new = rollout.home.path, parsed(rollout.text)
    if copies.is_base(folder, as_bytes(rollout.text)):
        return new
    if copies.is_base(folder, as_bytes(in_use)) or rollout.base is None:
        return None
    bus = (await rollout.cluster()).bus
    earlier = await copies.earlier(bus, await configurations.fetch(bus))
    found = copies.undone(parsed(in_use), earlier, new)
    return earlier[found[0]] if found else None


async def _apply(rollout: Rollout) -> None:
    cluster = await rollout.cluster()
    rollout.base = await cluster.store_configuration(rollout.text, rollout.base or 0, edited=True)
    number = (await cluster.status()).configuration
    await restart_all(cluster, parsed(rollout.text), number)


def _require_one_file(rollout: Rollout) -> None:
    for place in rollout.places:
        if place.found["text"]:
            for problem in fixed(parsed(place.found["text"]), parsed(rollout.text)):
                raise HoldfastError(
                    f"its cluster file differs in {problem.key}",
                    place=place.name,
                    cure=f"finish the command that was changing it, or {problem.cure}",
                )


@framed
def join(bundle: Path, /) -> int:
    """Install a place's bundle on this machine, and start its services now and at every boot.

    Run the command as root. It restarts no running service, but a running place takes the bundle's
    keys. Under systemd, the services run from the release of this command.

    For a witness that is a user's service, run it as that user. It then also upgrades the witness.

    The command exits with 0 if the bundle or its new keys are installed, and 2 after a refusal or
    an error.

    Parameters
    ----------
    bundle
        PLACE.tar.gz from the folder of `holdfast init`.
    """
    files = read(bundle)
    if light := installing.witness_of(files):
        changed = user_service.join(light, files)
        report(f"The service {light.name} runs. Delete the bundle here: it holds keys.")
        return exit_code(0, changed=changed)
    image = manifest_of(files)["image"]
    steps: Steps = containers if image else installer
    environment = image or sys.prefix
    try:
        with machine.session():
            found = steps.inspect_machine(files)
            _require_previous_here(bundle, files)
            acceptance.require_here(files, manifest_of(files)["place"])
            services = steps.check(files, environment)
            other_file = found["text"] not in ("", files[machine.CLUSTER])
            differs = other_file or set(services) & set(found["running"])
            if not differs:
                wanted = [one for one in services if one != machine.WORKLOADS]
                steps.start(files, environment, wanted)
            elif not _brings_keys(files, found):
                raise machine.Failed(
                    "this place is installed already, with another cluster file or version",
                    "`holdfast deploy` and `holdfast upgrade` change a cluster safely",
                )
            changed = bool(services) or key_steps.has_newer_list(files)
            steps.install_keys(files)
    except machine.Failed as error:
        raise error.at(str(bundle)) from error
    done = "has the new keys; its cluster file and version stay" if differs else "runs"
    report(f"This place {done}. Delete the bundle here: it holds keys.")
    return exit_code(0, changed=changed)


def _require_previous_here(bundle: Path, files: Files) -> None:
    """Refuse if this machine, the bundle or its image is older than the previous release."""
    manifest = manifest_of(files)
    image = manifest["image"]
    previous.require_previous({manifest["place"]: previous_facts.gather(bool(image))})
    previous.require_current_bundle(str(bundle), files)
    if image:
        containers.pull(image)
        previous.require_installable(image, previous_facts.version_of_image(image))


def _brings_keys(files: Files, found: Found) -> bool:
    """Whether the bundle has newer keys for the same places: a revocation must get through."""
    same_places = found["text"] and not fixed(parsed(found["text"]), parsed(files[CLUSTER]))
    return bool(same_places) and key_steps.has_newer_list(files)
