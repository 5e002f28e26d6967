"""CUPS, which a socket and a path unit start, with a printer that keeps its jobs waiting."""

import re
import struct

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    READS_WITHIN,
    Application,
    NoAnswer,
    output,
    payload,
)

PRINT_JOB, GET_JOBS = 2, 10
NAME, KEYWORD, URI, CHARSET, LANGUAGE = 0x42, 0x44, 0x45, 0x47, 0x48


class Cups(Application):
    title = "CUPS"
    packages = ("cups-daemon", "cups-client")
    units = ("cups",)
    user = None
    folders = ("/var/spool/cups", "/etc/cups")
    configure = """
sed -i -e 's/^Listen localhost:631/Port 631\\nMaxJobs 0\\nDirtyCleanInterval 0/' \\
    -e '/^<Location \\/>/a Allow all' /etc/cups/cupsd.conf
echo 'SyncOnClose Yes' >>/etc/cups/cups-files.conf
systemctl restart cups
"""
    populate = "lpadmin -p office -v file:///dev/null -o printer-is-shared=true; cupsaccept office"
    standby = "systemctl stop cups"
    command = f"holdfast protect cups --with cups-browsed --move-data --address {ADDRESS}"
    promise = "an accepted job; CUPS saves a job after its answer, so a power cut may cost four"
    unsaved = 4
    pause = 0.5

    def write(self, address, number):
        name = NAME, "job-name", f"job {number} {payload(number)[:64]}"
        _ask(address, PRINT_JOB, name, ANSWERS_WITHIN, b"a letter\n")

    def read(self, address, owner, promised):
        jobs = _ask(address, GET_JOBS, (KEYWORD, "requested-attributes", "job-name"), READS_WITHIN)
        return {int(n): text.decode() * 4 for n, text in re.findall(rb"job (\d+) (\w{64})", jobs)}


def _ask(address, operation, attribute, within, document=b""):
    """One request of IPP (RFC 8010)."""
    printer, request = f"{address}:631/printers/office", struct.pack("!HHIB", 512, operation, 1, 1)
    for tag, *texts in (
        (CHARSET, "attributes-charset", "utf-8"),
        (LANGUAGE, "attributes-natural-language", "en"),
        (URI, "printer-uri", f"ipp://{printer}"),
        (NAME, "requesting-user-name", "clerk"),
        attribute,
    ):
        request += bytes([tag]) + b"".join(len(one).to_bytes(2) + one.encode() for one in texts)
    curl = ["curl", "-fsS", "--noproxy", "*", "-H", "Content-Type: application/ipp"]
    answer = output([*curl, "--data-binary", "@-", printer], within, request + b"\3" + document)
    if answer[2]:
        raise NoAnswer(repr(answer[:200]))
    return answer
