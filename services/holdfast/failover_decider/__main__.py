import sysconfig
from pathlib import Path

from holdfast.failover_decider.service import main
from holdfast.failover_decider.shell import rescues
from holdfast.local.memory_lock import program_locked
from holdfast.service import run

if __name__ == "__main__":
    # Every lease is renewed through the nats-server, and every place has a decider.
    with program_locked(Path(sysconfig.get_path("scripts"), "nats-server")):
        run("failover_decider", main, writes_records=True, rescued=rescues.main)
