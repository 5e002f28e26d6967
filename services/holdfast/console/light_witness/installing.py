"""Checks a bundle, and puts it into the folder of a light witness, whose supervisor follows it.

Every function raises HoldfastError, and then has changed nothing.
"""

import asyncio
import contextlib
import io
import os
import shutil
import socket
import tempfile
from pathlib import Path
from typing import BinaryIO

from holdfast.config.examination import RESCUE_PORT, monitor_host
from holdfast.config.light_witness import LightWitness
from holdfast.config.model import ClusterFile
from holdfast.console.deploy import acceptance, bundle, key_steps, machine, sealing, steps
from holdfast.console.deploy.machine import CLUSTER, MANIFEST
from holdfast.console.deploy.steps import Files, manifest_of
from holdfast.console.light_witness.supervisor import BUNDLE, unpack
from holdfast.console.provision import files as writing
from holdfast.console.sandbox.host import configure_bus
from holdfast.console.sandbox.preflight import find_nats_server, lock
from holdfast.errors import HoldfastError
from holdfast.fence_agents import secret_file
from holdfast.fence_agents.check import check_devices


def witness_of(files: Files) -> LightWitness | None:
    """Return the light witness that a bundle is for, if it is for one."""
    return LightWitness.of(bundle.parsed(files[CLUSTER]), manifest_of(files)["place"])


def in_container(folder: Path, source: BinaryIO, name: str) -> None:
    """Install the bundle that `source` has, if it is that of the container `name`."""
    files = bundle.read(source)
    witness = witness_of(files)
    if witness is None or not witness.in_container or witness.name != name:
        cure = "copy the bundle that `holdfast` has named together with this command"
        raise HoldfastError(f"is not that of the container {name}", place="the bundle", cure=cure)
    install(folder, files)


def unseal(folder: Path, sealed: bytes) -> None:
    """Install what an operator has sent over the bus: a bundle, or only its keys."""
    opened = sealing.unseal(sealed, folder / "secrets/server.key")
    files = bundle.read(io.BytesIO(opened))
    install(folder, files, only_keys=not files[CLUSTER])


def install(folder: Path, files: Files, *, only_keys: bool = False) -> bool:
    """Return whether the bundle differs from the one that the witness had."""
    place = manifest_of(files)["place"]
    held = lock(folder / "installation.lock", "wait until that installation has finished")
    try:
        old = bundle.read(folder / BUNDLE) if only_keys else _installed(folder)
        if only_keys or (old and manifest_of(old)["stamp"] == manifest_of(files)["stamp"]):
            # A bundle's file may be older than the cluster's, and would count as an edit here.
            files = files | {name: old[name] for name in (MANIFEST, CLUSTER)}
        steps.require_place(files, folder)
        if not old or witness_of(old) != witness_of(files):
            _require_ports(bundle.parsed(files[CLUSTER]), place)
        # A revocation must get through, whatever is wrong with a fence device.
        _try(folder, files, fencing=manifest_of(files)["voter"] and not only_keys)
        if files != old:
            bundle.save(folder / BUNDLE, files)
        return files != old
    except machine.Failed as error:
        raise error.at(place) from error
    except OSError as error:
        raise writing.unwritable(folder, error) from error
    finally:
        os.close(held)


def _installed(folder: Path) -> Files:
    """Return the present bundle. One that this version cannot use counts as none."""
    with contextlib.suppress(HoldfastError):
        if witness_of(files := bundle.read(folder / BUNDLE)):
            return files
    return {}


def _require_ports(cluster: ClusterFile, place: str) -> None:
    member = cluster.witnesses[place]
    wanted = [(monitor_host(member.address).strip("[]"), member.bus.monitor_port)]
    for port in (member.bus.client_port, member.bus.route_port, member.rescue_port or RESCUE_PORT):
        wanted += [(address, port) for address in member.all_addresses()]
    for address, port in wanted:
        try:
            family = socket.getaddrinfo(address, port)[0][0]
            socket.create_server((address, port), family=family).close()
        except OSError as error:
            cure = (
                f"stop what listens there, or choose other ports with --witness-port: in "
                f"`holdfast init` with a new folder, or in `holdfast witness replace {place}="
                f"{member.address}`"
            )
            problem = f"cannot listen at {address} port {port}: {os.strerror(error.errno or 0)}"
            raise HoldfastError(problem, place=place, cure=cure) from error


def _try(folder: Path, files: Files, *, fencing: bool) -> None:
    cluster, place = bundle.parsed(files[CLUSTER]), manifest_of(files)["place"]
    with tempfile.TemporaryDirectory(dir=folder) as name:
        room, secrets = Path(name), Path(name, "secrets")
        with contextlib.suppress(FileNotFoundError):
            shutil.copytree(folder / "secrets", secrets)
        unpack(key_steps.secrets_of(files), room)
        then = "and if the fault was where the bundle was made, run `holdfast init --renew` there"
        acceptance.require_in_time([secrets], {place: acceptance.Verifying(0.0, {})}, then)
        machine.run(find_nats_server(), "-t", "-c", configure_bus(cluster, place, room, secrets))
        if not fencing:
            return
        os.environ[secret_file.FOLDER] = str(secrets)
        try:
            checked = asyncio.run(check_devices(cluster))
        finally:
            del os.environ[secret_file.FOLDER]
    for found in checked.problems:
        raise HoldfastError(f"{found.key}: {found.problem}", place=place, cure=found.cure)
    for agent in checked.unchecked:
        cure = "install it on this machine (Debian: fence-agents), or add it to the image"
        raise HoldfastError(f"the fence agent {agent} is missing", place=place, cure=cure)
