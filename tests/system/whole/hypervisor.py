"""What stands in for the hypervisor of whole machines, since libvirt cannot run their kernels.

A real libvirtd has an empty QEMU guest for each machine. When that guest is destroyed, a hook
kills the machine before `virsh` returns. The machine is paused and resumed with its guest.
"""

import contextlib
import uuid
from collections.abc import Iterator
from pathlib import Path

from tests.hosts.machine import WholeMachine
from tests.hosts.network import OBSERVER
from tests.system.guests.fence_target import EMPTY, Host, served

KEY = "/root/hypervisor-key"


class StandIn:
    def __init__(self, host: Host) -> None:
        self.virsh = host.virsh
        options = {name: host.device.options[name] for name in ("ip", "ipport", "username")}
        self.device = {"agent": "fence_virsh", "options": options | {"identity_file": KEY}}
        """The fence device for the cluster file."""

    @contextlib.contextmanager
    def paused(self, machine: WholeMachine) -> Iterator[None]:
        """The machine is suspended. Afterwards it resumes, unless it has been destroyed."""
        self.virsh("suspend", machine.name)
        with machine.paused():
            yield
        if machine.powered:
            self.virsh("resume", machine.name)


@contextlib.contextmanager
def hosting(
    folder: Path, hosts: list[WholeMachine], voters: list[WholeMachine]
) -> Iterator[StandIn]:
    """A hypervisor for the running `hosts`, to which the `voters` can log in."""
    folder.mkdir()
    with served(folder, OBSERVER) as host:
        hook = host.libvirt.folder / "etc/hooks/qemu"
        cases = "".join(
            f'"{machine.name} stopped") kill -KILL -$(cat {machine.pid_file});;\n'
            for machine in hosts
        )
        hook.write_text(f'#!/bin/sh\ncase "$1 $2" in\n{cases}esac\n')
        hook.chmod(0o755)
        host.libvirt.stop()  # it looks for hooks when it starts
        host.libvirt.start()
        for machine in hosts:
            (folder / "guest.xml").write_text(EMPTY.format(name=machine.name, uuid=uuid.uuid4()))
            host.virsh("define", str(folder / "guest.xml"))
            host.virsh("start", machine.name)
        known = f"[{OBSERVER}]:{host.device.options['ipport']} {(folder / 'key.pub').read_text()}"
        for voter in voters:
            voter.put(folder / "key", KEY)
            voter.run(f"printf '%s' '{known}' >>/etc/ssh/ssh_known_hosts")
        yield StandIn(host)
