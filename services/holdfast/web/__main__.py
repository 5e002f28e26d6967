"""Entry point: `python -m holdfast.web`."""

from holdfast.service import run
from holdfast.web.service import main

run("web", main, before_bus=True)  # without a bus, the page says that nothing is known
