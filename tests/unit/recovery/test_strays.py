"""I17 in the core: what is stopped before which start, and what follows from that stop."""

from holdfast.config.model import VolumeResource
from holdfast.events.hands import ResourceStopped
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.recovery.core import strays
from holdfast.recovery.core.messages import ActionDone, StrayStopped
from holdfast.structs import replace
from tests.support.recovery_world import World, plan_of, resource

FILES = FilesystemResource(mountpoint="/srv/shop", volume="v")


def standby(**resources):
    world = World(plan_of(**resources))
    world.resume(adopt=False)
    world.settle()
    return world


def sweeps(world):
    """Finish the job. By started resource, what is stopped just before it."""
    found = {}
    while (action := world.pending) is not None:
        if names := strays.suspects(world.plan, world.state, action):
            found[action.resource] = names
        world.finish()
    return found


def test_what_starts_later_is_stopped_before_the_first_start_and_before_each_mount():
    world = standby(
        script=resource(),
        address=AddressResource(address="10.0.0.9/24"),
        disk=VolumeResource(volume="v"),
        files=FILES,
        db=resource(),
        logs=SystemdResource(unit="srv-logs.mount"),
        web=resource(),
    )
    world.order("start", 1, "a")
    assert sweeps(world) == {
        "script": ("script", "db", "web"),
        "disk": ("db", "web"),
        "files": ("db", "web"),
        "logs": ("web",),
    }


def test_a_restart_of_a_file_system_spares_what_names_other_data():
    world = standby(
        disk=VolumeResource(volume="w"), files=FILES, db=resource(), web=resource(("disk",))
    )
    world.order("start", 1, "a")
    world.settle()
    world.signal("files", "signal-1")
    assert sweeps(world) == {"files": ("db",)}
    world.signal("db", "signal-2")
    assert sweeps(world) == {}


def test_what_protect_only_watches_is_not_stopped():
    world = standby(files=FILES, db=SystemdResource(unit="db", managed=False))
    world.order("start", 1, "a")
    assert sweeps(world) == {}


def test_a_guest_that_has_arrived_is_not_stopped():
    world = standby(disk=VolumeResource(volume="v"), guest=resource())
    world.order("start", 1, "a")
    assert strays.suspects(world.plan, world.state, replace(world.pending, move="m")) == ()


def test_a_restarted_recovery_adopts_what_runs_and_sweeps_again_before_a_mount():
    world = standby(cache=resource(), files=FILES, db=resource())
    world.order("start", 1, "a")
    world.finish()
    world.resume(adopt=True)
    assert sweeps(world) == {"files": ("db",)}
    world.resume(adopt=True)
    assert (world.pending, world.phase) == (None, "active")


def test_the_end_of_a_stray_is_recorded_and_a_failed_stop_is_no_stop():
    owner, user = standby(files=FILES), standby(db=resource())
    owner.order("start", 1, "a")
    stop = strays.stop_action(user.plan, "db", 0, owner.pending)
    user.feed(StrayStopped(stop, ActionDone(stop.number, ok=True, took=0.1, found=True)))
    assert (user.last(ResourceStopped).cause, user.phase) == (owner.pending.cause, "stopped")

    user.feed(StrayStopped(stop, ActionDone(stop.number, ok=False, took=0.1)))
    assert (user.phase, user.pending.verb) == ("unknown", "stop")
    user.settle()
    assert user.phase == "stopped"
