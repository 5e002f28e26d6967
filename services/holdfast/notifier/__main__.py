"""Entry point: `python -m holdfast.notifier`."""

from holdfast.notifier.service import main
from holdfast.service import run

run("notifier", main)
