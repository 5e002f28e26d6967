"""`python -m holdfast.recovery`."""

from holdfast.recovery import rescue
from holdfast.recovery.service import main
from holdfast.service import run

run("recovery", main, before_bus=True, on_hosts=True, rescued=rescue.main)
