"""Takes the place of the agent at boot: systemd becomes process 1, and runs that agent."""

import os
import subprocess
import sys
from pathlib import Path

AGENT = Path(__file__).with_name("agent.py")
UNITS = Path("/run/systemd/system")
MASKS = Path("/run/systemd/system-generators")
UNIT = f"""[Unit]
Wants=dbus.service systemd-journald.service
After=dbus.service
[Service]
Environment=PATH={os.environ["PATH"]}
ExecStartPre=-systemd-tmpfiles --create --prefix=/run
ExecStart={sys.executable} -I {AGENT}
StandardOutput=file:/dev/console
Delegate=yes
"""

if __name__ == "__main__":
    UNITS.mkdir(parents=True)
    MASKS.mkdir()
    Path("/etc/hostname").write_text(os.uname().nodename)
    (UNITS / "lab.service").write_text(UNIT)
    # Nothing that is enabled on the real machine starts here.
    for folder in ("/etc/systemd/system", "/lib/systemd/system/sysinit.target.wants"):
        subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)
    for generator in Path("/lib/systemd/system-generators").glob("systemd-*"):
        (MASKS / generator.name).symlink_to("/dev/null")  # they slow every reload down
    systemd = ["/lib/systemd/systemd", "--unit=lab.service", "--show-status=no"]
    os.execve(systemd[0], systemd, {"container": "uml"})
