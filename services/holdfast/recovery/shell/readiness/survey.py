"""Surveys a service that is not in the cluster file yet: could this node run it, and does it?"""

import asyncio
import importlib
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from holdfast import checks
from holdfast.checks.endpoints import answering
from holdfast.kinds import registry
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import Adoptable
from holdfast.kinds.base import ActionFailed, Host
from holdfast.kinds.filesystem.needs import for_new_volume
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.registry import explain_absent
from holdfast.kinds.section import TcpCheck
from holdfast.kinds.setup import Setup, setup_of
from holdfast.kinds.vm import qemu, route
from holdfast.kinds.vm.section import VmResource
from holdfast.local import image
from holdfast.local.mounts import storage_of
from holdfast.recovery.shell.readiness import details, guests, jobs, older_data
from holdfast.recovery.shell.readiness.inspection import package_of
from holdfast.recovery.shell.readiness.local_data import left_behind
from holdfast.structs import replace
from holdfast.wire.surveys import Proposal, Surveyed

# Recovery also runs without the extra `host`.
lazy from holdfast.kinds.address.kind import in_use

WITHIN = 40.0
"""Seconds; the decider waits a little longer."""
_log = logging.getLogger("holdfast.recovery")


class Surveyor:
    """Answers for one node."""

    def __init__(self, host: Host, secrets: Path) -> None:
        self._host, self._secrets = host, secrets
        self._reading: asyncio.Task[Any] | None = None

    async def survey(self, proposal: Proposal) -> Surveyed:
        """Whatever goes wrong is the answer's `unable`."""
        try:
            async with asyncio.timeout(WITHIN):
                return await self._survey(proposal)
        except TimeoutError:
            return Surveyed(unable=f"no result within {WITHIN:.0f} s: is it busy, or stuck?")
        except ImportError as error:
            return Surveyed(unable=explain_absent(error))
        except ActionFailed as error:
            return Surveyed(unable=str(error))
        except Exception as error:  # a question must not end the service that holds the lease
            _log.exception("a survey has failed")
            return Surveyed(unable=repr(error))

    async def _survey(self, proposal: Proposal) -> Surveyed:
        if proposal.reach:
            return Surveyed(answers_from=await asyncio.gather(*map(answering, proposal.reach)))
        if proposal.replicas:
            return Surveyed(equal=await older_data.equal(proposal.replicas))
        if proposal.jobs:
            return Surveyed(jobs=await jobs.survey(proposal.jobs))
        service = proposal.service
        if isinstance(service, VmResource):
            return await self._of_guest(service, proposal)
        for config in filter(None, [service, proposal.address, *proposal.needs]):
            # On a busy node a first import takes seconds, in which the lease must be renewed.
            module = f"holdfast.kinds.{config.__struct_config__.tag}.kind"
            await asyncio.to_thread(importlib.import_module, module)
        kind, missing = registry.make(service, self._host), await registry.missing(service)
        if missing or not isinstance(kind, Adoptable):
            return Surveyed(unable=missing)
        probes = [TcpCheck(host="127.0.0.1", port=port) for port in proposal.ports]
        answers = await asyncio.gather(*map(checks.run, probes))
        setup = await setup_of(service)
        running = await kind.running()
        lacks = [await _lacks(one, copies=bool(running)) for one in proposal.needs]
        return Surveyed(
            unable=await kind.unguardable(),
            running=running,
            address_in_use=await _in_use(proposal.address) if proposal.address else "",
            ports_in_use=[
                one.port for one, result in zip(probes, answers, strict=True) if result.ok
            ],
            storage=await self._read(partial(storage_of, proposal.paths)),
            package=await package_of(service),
            local_data=await _local_data(proposal),
            details=await self._read(partial(details.read, proposal, setup, lacks)),
        )

    async def _of_guest(self, service: VmResource, proposal: Proposal) -> Surveyed:
        """Unlike a unit or a container, its domain need not be installed on the node."""
        if unfit := await guests.unfit():
            return Surveyed(unable=unfit)
        needs, found = proposal.guest, qemu.find(service.domain)
        fit = await guests.survey(service.domain, needs, proposal) if needs else None
        if fit and (why := route.without_tls(self._host.node, self._secrets)):
            fit = replace(fit, not_live=[why, *fit.not_live])
        return Surveyed(
            running=[str(found.process.pid)] if found else [],
            storage=await self._read(partial(storage_of, proposal.paths)),
            package=await package_of(service),
            details=await self._read(partial(details.read, proposal, Setup([], {}, []))),
            guest=fit,
        )

    async def _read[T](self, reading: Callable[[], T]) -> T:
        """One thread at most: storage that hangs must not use up those that the journal needs."""
        while self._reading is not None and not self._reading.done():
            await asyncio.wait({self._reading})
        self._reading = task = asyncio.create_task(asyncio.to_thread(reading))
        return await asyncio.shield(task)


async def _lacks(config: FilesystemResource | FoldersResource, *, copies: bool) -> str:
    """Why the node could not bring the data. `copies`: it has the originals."""
    # A bundle's image has the programs, but for those of XFS, which it takes from the host.
    if isinstance(config, FilesystemResource) and not image.host_root():
        more = ["rsync"] if copies else []
        if programs := await asyncio.to_thread(for_new_volume, config.type or "", *more):
            return programs
    return await registry.missing(config)


async def _local_data(proposal: Proposal) -> str:
    if proposal.moving is None:
        return ""
    return (await left_behind({"": proposal.service}, proposal.moving) or {}).get("", "")


async def _in_use(config: AddressResource) -> str:
    return await in_use(config)
