"""Calls to libvirt, through virsh.

It always matches the host's libvirt, and unlike a call into the library it can be ended when the
daemon hangs.
"""

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.vm.answers import without_hook_output
from holdfast.kinds.vm.states import State
from holdfast.local import programs
from holdfast.local.environment import clean_environment

ANSWER_WITHIN = 10.0
NOT_INSTALLED = "virsh is not installed on this node (Debian: libvirt-daemon-system)"


class NoAnswer(ActionFailed):
    """libvirt is away or hangs."""


class NotRunning(NoAnswer):
    """Nothing listens at libvirt's socket."""


async def virsh(*arguments: str, within: float | None = ANSWER_WITHIN) -> str:
    """What it prints. With `within=None` the caller limits the time. Raises ActionFailed."""
    words = ["virsh", "--quiet", "--connect", "qemu:///system", *arguments]
    ended = await programs.run(words, within, {**clean_environment(), "LC_ALL": "C"}, merged=False)
    if ended.ok:
        return ended.text
    if ended.late:
        raise NoAnswer(f"libvirt does not answer `virsh {arguments[0]}` in time")
    if ended.code is None:
        raise NoAnswer(f"virsh: {ended.diagnosis}")
    if ended.code == programs.NOT_FOUND:
        raise Unable(NOT_INSTALLED)
    lines = without_hook_output(ended.errors.decode(errors="replace")).splitlines()
    message = "; ".join(line.removeprefix("error: ") for line in lines if line)[-600:]
    if "failed to connect to the hypervisor" not in message:
        said = message or ended.text.strip()[-600:] or ended.how
        raise ActionFailed(f"virsh {arguments[0]}: {said}")
    if "No such file" in message or "Connection refused" in message:
        raise NotRunning("libvirt does not run on this node: `systemctl start libvirtd`")
    raise NoAnswer(message)


async def failure(*arguments: str) -> str:
    """What a command of virsh says if it fails, else "". Raises NoAnswer."""
    try:
        await virsh(*arguments)
    except NoAnswer:
        raise
    except ActionFailed as error:
        return str(error)
    return ""


class Domain:
    """One domain, by its name."""

    def __init__(self, name: str) -> None:
        self.name = name

    async def do(self, command: str, *options: str, within: float | None = ANSWER_WITHIN) -> str:
        """One command on it. Raises Unable if it is not defined, else ActionFailed."""
        try:
            return await virsh(command, "--domain", self.name, *options, within=within)
        except ActionFailed as error:
            # virsh says the same when it loses the daemon during the look-up.
            if "failed to get domain" in str(error) and not await self._defined():
                cure = "copy it from another node with `virsh dumpxml` and `virsh define`"
                raise Unable(f"domain {self.name} is not defined on this node: {cure}") from error
            raise

    async def state(self) -> State:
        """As libvirt sees it."""
        return State.parse(await self.do("domstate", "--reason"))

    async def _defined(self) -> bool:
        return self.name in map(str.strip, (await virsh("list", "--all", "--name")).splitlines())
