"""A minimal Debian without Python, which is entered and not booted."""

import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

APT = "DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends"


@dataclass(frozen=True)
class System:
    root: Path
    shared: Path
    """The folder that the system has as /mnt. It cannot see the checkout."""

    def run(self, script: str, code: int = 0, *, network: bool = False) -> str:
        """Return the output of a script for bash, which must end with that exit code."""
        argv = (
            *("systemd-nspawn", "--quiet", "--pipe", "--register=no", "--keep-unit", "--as-pid2"),
            *(f"--directory={self.root}", f"--bind-ro={self.shared}:/mnt"),
            *(() if network else ("--private-network",)),
            *("bash", "-ec", f"exec 2>&1; {script}"),
        )
        done = subprocess.run(argv, input="", capture_output=True, text=True, timeout=900)
        assert done.returncode == code, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def run_as_user(self, script: str, code: int = 0) -> str:
        login = f"runuser --login user --command {shlex.quote(script)}"
        return self.run(f"id user >/dev/null 2>&1 || useradd --create-home user; {login}", code)

    def install(self, packages: str) -> None:
        self.run(f"{APT} install {packages}", network=True)

    def share(self, file: Path) -> str:
        """Return the path under which the system sees a copy of the file."""
        shutil.copy(file, self.shared)
        return f"/mnt/{file.name}"
