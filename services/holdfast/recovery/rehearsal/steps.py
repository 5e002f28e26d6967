"""The steps of a rehearsal, and its verdict."""

import asyncio
import contextlib
import itertools
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import msgspec

from holdfast import checks, clock
from holdfast.codes import Coded
from holdfast.config import moving
from holdfast.config.model import ClusterFile
from holdfast.kinds import rehearsing
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ActionFailed, Running, Unable
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.volume import served
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.local.mounts import within
from holdfast.recovery import behaviour
from holdfast.recovery.rehearsal import isolation, needs, verdict
from holdfast.recovery.rehearsal.plan import Cannot, Examination, Plan, Reply, Request, Traces, Verb
from holdfast.recovery.rehearsal.sandbox import PROGRAM, Sandbox
from holdfast.recovery.rehearsal.slice import Slice
from holdfast.recovery.rehearsal.verdict import Failed
from holdfast.structs import replace
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.rehearsals import Ran, Result
from holdfast.wire.surveys import Endpoint
from holdfast.wire.views import View

CHECK_EVERY, COMPARE_EVERY = 0.1, 2.0
SETTLE = 2.0
"""Seconds that the group must outlive its last start: many programs fail just after it."""
UNCLEAR_FOR = 10.0
"""Seconds for which a check may be unable to tell."""
ASK_WITHIN = 15.0
TICK = 0.05
"""More seconds than the clock by which the kernel stamps files is behind."""


class Steps:
    """`enlist` stores that a kind is about to start something outside, and gives its notes."""

    def __init__(
        self,
        plan: Plan,
        cluster: ClusterFile,
        group: str,
        node: str,
        *,
        state: Path,
        groups: Slice,
        sandbox: Sandbox,
        progress: Callable[[str], None],
        look: Callable[[], Awaitable[list[View]]],
        enlist: Callable[[str, rehearsing.Outside], Awaitable[Path]],
    ) -> None:
        self._plan, self._group, self._node = plan, group, node
        self._resources = needs.resources(cluster, group, node)
        self._sockets = served.sockets(cluster, node, state)
        self._others = [*cluster.groups[group].requires, *cluster.groups[group].together_with]
        self._slice, self._sandbox = groups, sandbox
        self._progress, self._look, self._enlist = progress, look, enlist
        self._memory = needs.spare_memory()
        self._numbers, self._asking = itertools.count(1), asyncio.Lock()
        self._init, self._since = 0, 0.0
        self._began: dict[str, float] = {}
        """By resource, a wall time just before its start."""
        self._lacking: list[str] = []
        self._inside: set[str] = set()
        self._stages: dict[str, tuple[rehearsing.Outside, rehearsing.Stage]] = {}
        self._running: dict[str, Running] = {}
        self._untried = verdict.always_untried(self._resources, self._others)
        self._passed = Result(outcome="passed")
        self._production: dict[str, Behaviour] = {}
        self._surroundings = behaviour.surroundings(
            self._resources.values(), moving.folders(cluster, group, node)
        )

    async def take(
        self, command: str, production: Callable[[], Awaitable[dict[str, Behaviour]]]
    ) -> Result:
        """Never raises, unless it is cancelled."""
        answered_after = None
        try:
            await self._build()
            await self._start_all()
            if services := [n for n, one in self._resources.items() if behaviour.is_service(one)]:
                self._progress("compare with production")
                self._production = {
                    n: one for n, one in (await production()).items() if n in services
                }
                for name in services:
                    await self._compare(name)
            if command:
                self._progress("run the command")
                reply = await self._ask("run", within=needs.RUN_WITHIN, command=command)
                ran = Ran(exit_code=reply.code, output="".join(reply.lines))
                self._passed = replace(self._passed, ran=ran)
            answered_after = self._passed.answered_after
            await self._judge_use()
            result = self._passed
        except Failed as error:
            result = await self._failure(error)
        except Cannot as error:
            last = Failed(next(reversed(self._began), ""), str(error), error.detail)
            result = await self._failure(last)
            result = replace(result, outcome="cannot", reason=str(error), cure=error.cure)
            result = replace(result, answered_after=answered_after)
        except OSError as error:
            result = Result(outcome="cannot", reason=f"the sandbox cannot be built: {error}")
        if fault := await self._own_fault(passed=result.outcome == "passed"):
            result = replace(result, outcome="cannot", reason=str(fault), cure=fault.cure)
        untried = list(dict.fromkeys(map(str, self._untried)))
        code = next((text.code for text in self._untried if isinstance(text, Coded)), result.code)
        return replace(result, untried=untried, code=code, ran=self._passed.ran)

    async def identify(self, ports: Sequence[Endpoint]) -> Result:
        """Start the group, and try protocols on these ports. That passes no verdict on it."""
        try:
            await self._build()
            await self._start_all()
            self._progress("identify the ports")
            reply = await self._ask("identify", within=3 * needs.PATIENCE, endpoints=ports)
        except (Failed, Cannot, OSError) as error:
            return Result(outcome="interrupted", reason=f"its ports were not identified: {error}")
        reason = "it only had to find out what its ports speak"
        return Result(outcome="interrupted", reason=reason, openings=reply.openings)

    async def _build(self) -> None:
        self._progress("build the sandbox")
        await self._slice.make(self._memory)
        mounted = [self._resources[one.resource].start_timeout for one in self._plan.mounts]
        limit = max([needs.BUILD_WITHIN, *mounted])
        reply = await self._sandbox.build(self._slice.launcher, self._plan, limit, self._progress)
        if reply.cannot:
            raise Cannot(reply.cannot, reply.cure, reply.problem)
        if reply.problem:
            raise Failed("", "the group's data cannot be mounted", reply.problem)
        self._init, self._lacking = reply.code, reply.lines
        self._untried += [f"the file system at {point}" for point in self._lacking]
        if os.path.exists("/sys/fs/selinux/enforce"):  # noqa: ASYNC240
            self._untried.append("the rules of SELinux")
        if self._plan.systemd:
            self._progress("boot the sandbox")
            if (reply := await self._ask("boot", within=needs.BUILD_WITHIN)).problem:
                cure = "see whether D-Bus is installed, and try again"
                raise Cannot("systemd does not start in the sandbox", cure, reply.problem)
        self._since = time.time()

    async def _start_all(self) -> None:
        began = clock.monotonic()
        for name, config in self._resources.items():
            self._began[name] = time.time()
            await asyncio.sleep(TICK)
            started = clock.monotonic()
            deadline = started + config.start_timeout + needs.PATIENCE
            if not verdict.is_storage(config):
                self._progress(f"start {name}")
                await self._start(name, deadline)
            if checks.active(config):
                self._progress(f"check {name}")
                await self._until_checks_pass(name, deadline)
            if (took := clock.monotonic() - started) > config.start_timeout:
                self._untried.append(f"the `start_timeout` of {name}, which took {took:.0f} s")
        self._passed = replace(self._passed, answered_after=clock.monotonic() - began)
        self._progress("verify")
        await asyncio.sleep(SETTLE)
        for name, config in self._resources.items():
            await self._require_alive(name)
            await self._until_checks_pass(name, clock.monotonic() + needs.checks_within(config))

    async def _start(self, name: str, deadline: float) -> None:
        config, limit = self._resources[name], deadline - clock.monotonic()
        module = await asyncio.to_thread(rehearsing.outside, needs.kind_of(config))
        if module is None:
            self._inside.add(name)
            problem = (await self._ask("start", name, within=limit)).problem
        else:
            stage = self._stage(name, await self._enlist(needs.kind_of(config), module))
            self._stages[name], problem = (module, stage), ""
            try:
                async with asyncio.timeout(limit):
                    self._running[name] = await module.start(config, stage)
            except Unable as error:
                raise Cannot(f"{name}: {error}") from error
            except ActionFailed as error:
                problem = str(error)
            except TimeoutError:
                problem = f"it took longer than {limit:.0f} s"
        if problem:
            raise Failed(name, f"{name} does not start", problem)

    async def _require_alive(self, name: str) -> None:
        problem = (await self._ask("alive", name)).problem if name in self._inside else ""
        if running := self._running.get(name):
            try:
                died = running.died is not None and running.died.is_set()
                if died or (running.lives and not await running.lives()):
                    problem = running.how() or "it does not run any more"
            except ActionFailed as error:
                raise Cannot(f"the state of {name} is unknown", "try again", str(error)) from error
        if problem:
            raise Failed(name, f"{name} ends soon after its start", problem)

    async def _until_checks_pass(self, name: str, deadline: float) -> None:
        unclear_until = clock.monotonic() + UNCLEAR_FOR
        while (reply := await self._check(name)).problem:
            await self._require_alive(name)
            if reply.cannot and clock.monotonic() > min(unclear_until, deadline):
                cure = f"correct the check; if it needs the network, {needs.LEAVE_OUT}"
                raise Cannot(reply.cannot, cure, reply.problem)
            if clock.monotonic() > deadline:
                raise Failed(name, f"a check of {name} fails", reply.problem)
            await asyncio.sleep(CHECK_EVERY)

    async def _check(self, name: str) -> Reply:
        config = self._resources[name]
        if not checks.active(config):
            return Reply()
        return await self._ask("check", name, within=needs.checks_within(config))

    async def _compare(self, name: str) -> None:
        if (production := self._production.get(name)) is None:
            self._untried.append(f"a comparison of {name} with production")
            return
        deadline = clock.monotonic() + needs.PATIENCE  # some ports open after the checks pass
        while (reply := await self._ask("compare", name, within=needs.PATIENCE)).problem:
            await self._require_alive(name)
            if clock.monotonic() > deadline:
                raise verdict.Differs(name, f"{name} {reply.problem}", cure=verdict.SAME_FILES)
            await asyncio.sleep(COMPARE_EVERY)
        self._untried += reply.lines
        if (reply := await self._ask("named", name, within=needs.PATIENCE)).problem:
            raise Cannot(f"the configuration of {name} cannot be read", "try again", reply.problem)
        unnamed = [path for path in production.named if path not in reply.lines]
        self._production[name] = replace(production, named=unnamed)

    async def _judge_use(self) -> None:
        services = [
            name
            for name, config in self._resources.items()
            if not verdict.is_storage(config) and not isinstance(config, AddressResource)
        ]
        # Holdfast itself reads a guest's firmware state, so that shows no use.
        guests = (one for one in self._resources.values() if isinstance(one, VmResource))
        judged = self._plan.views.keys() - {one.state_volume for one in guests}
        if not judged or not services:
            return
        self._progress("look for use of the data")
        traces = await self._examine("use", self._since)
        direct = [one for one in await self._look() if one.volume in judged & {*self._plan.sockets}]
        used = traces.used | {one.volume: bool(one.read or one.written) for one in direct}
        if traces.unlike and (any(used.values()) or not traces.elsewhere):
            raise Failed(services[-1], traces.unlike, cure=verdict.SAME_DATA)
        self._untried += verdict.judge_use(used, traces.elsewhere, services[-1])

    async def _failure(self, error: Failed) -> Result:
        log, cure = list[str](), error.cure
        with contextlib.suppress(Cannot, ActionFailed, TimeoutError):
            if error.resource in self._stages:
                module, stage = self._stages[error.resource]
                async with asyncio.timeout(ASK_WITHIN):
                    log, own_cure = await module.explain(self._resources[error.resource], stage)
                cure = cure or own_cure
            elif error.resource:
                log = (await self._ask("log", error.resource)).lines
                log += (await self._examine("logs", self._began[error.resource])).log
        mounted = [self._resources[one.resource] for one in self._plan.mounts]
        own = [
            claim.name for one in mounted for claim in one.claims() if claim.type == "mountpoint"
        ]
        devices = isolation.devices_left_out("\n".join([error.detail, *log]))
        lacking = self._lacking
        return verdict.failure(error, log, cure, self._node, self._others, lacking, own, devices)

    async def _own_fault(self, *, passed: bool) -> Cannot | None:
        """What went wrong with the rehearsal itself, so that its result says nothing."""
        for view in await self._look() if self._plan.views else []:
            if view.broken:
                return Cannot(f"the view of {view.volume} broke: {view.broken}")
        if passed:
            return None
        if self._slice.out_of_memory():
            cure = "free memory on the node: a rehearsal gets half of what is available"
            return Cannot(f"it needs more than {self._memory >> 20} MiB of memory", cure)
        with contextlib.suppress(OSError):
            if os.statvfs(self._plan.folder).f_bavail < 256:
                cure = "move the service's data onto a volume"
                return Cannot(f"it writes more than {self._plan.room >> 20} MiB to the node", cure)
        return None

    async def _examine(self, verb: str, since: float) -> Traces:
        production = list(self._production.values())
        keeps_name = any(getattr(config, "host_name", "") for config in self._resources.values())
        given = msgspec.json.encode(
            Examination(plan=self._plan, since=since, production=production, keeps_name=keeps_name)
        )
        ended = await programs.run(
            [*PROGRAM, verb], needs.EXAMINE_WITHIN, clean_environment(), given=given, merged=False
        )
        if not ended.ok:
            raise Cannot("the sandbox's files cannot be examined", "try again", ended.diagnosis)
        return msgspec.json.decode(ended.output, type=Traces)

    async def _ask(
        self,
        verb: Verb,
        name: str = "",
        *,
        within: float = ASK_WITHIN,
        command: str = "",
        endpoints: Sequence[Endpoint] = (),
    ) -> Reply:
        request = Request(
            number=next(self._numbers),
            verb=verb,
            within=within,
            group=self._group,
            node=self._node,
            epoch=max((one.epoch for one in self._plan.views.values()), default=1),
            resource=name,
            config=msgspec.Raw(msgspec.json.encode(self._resources.get(name))),
            command=command,
            since=self._began.get(name, 0.0),
            surroundings=self._surroundings,
            ports=self._production.get(name, Behaviour()).ports,
            endpoints=list(endpoints),
        )
        async with self._asking:
            return await self._sandbox.ask(request)

    def _stage(self, name: str, notes: Path) -> rehearsing.Stage:
        plan = self._plan
        (folder := plan.folder / f"resource-{name}").mkdir()
        folder.chmod(0o711)

        async def check() -> str:
            return (await self._check(name)).problem

        async def reserve(more: int) -> None:
            if more > 2 * needs.spare_memory() - needs.LEAST_MEMORY:
                raise Unable(f"this node cannot spare {more >> 20} MiB of memory: free some")
            self._memory += more
            await self._slice.limit(self._memory)

        def on_volume(path: str) -> bool:
            claims = (one for config in self._resources.values() for one in config.claims())
            points = (plan.outside(one.name) for one in claims if one.type == "mountpoint")
            return any(within(str(plan.outside(path)), str(point)) for point in points)

        return rehearsing.Stage(
            id=plan.id,
            node=self._node,
            group=self._group,
            resource=name,
            resources=self._resources,
            folder=folder,
            notes=notes,
            network=Path(f"/proc/{self._init}/ns/net"),
            cgroup=self._slice.whole,
            reserve=reserve,
            views=plan.views,
            sockets=self._sockets,
            outside=plan.outside,
            on_volume=on_volume,
            check=check,
            not_tried=self._untried.append,
        )
