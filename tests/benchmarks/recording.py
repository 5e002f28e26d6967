"""Takes a measurement that may be interrupted, and writes its data and its page."""

import asyncio
import signal
import sys
from pathlib import Path

import msgspec

INTERRUPTED = 130


def record(work, page, stem: Path) -> int:
    """Write the result of `work` to STEM.json, and `page` of it to STEM.md; the exit code."""
    try:
        measurement = asyncio.run(_until_terminated(work))
    except asyncio.CancelledError, KeyboardInterrupt:
        sys.stdout.write("interrupted; nothing is left of it, and nothing was written\n")
        return INTERRUPTED
    data, text = stem.with_suffix(".json"), stem.with_suffix(".md")
    stem.parent.mkdir(parents=True, exist_ok=True)
    data.write_bytes(msgspec.json.format(msgspec.json.encode(measurement), indent=1) + b"\n")
    text.write_text(page(measurement))
    sys.stdout.write(f"written: {text}, {data}\n")
    return 0


async def _until_terminated(work):
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    return await work
