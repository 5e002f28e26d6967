"""Finds what Holdfast has set aside on a test host, whose disks differ from suite to suite."""

from typing import Protocol

_FIND = """for top in $(findmnt --list --noheadings --output TARGET); do
    ls -d "$top"/.holdfast-originals /var/lib/holdfast-originals 2>/dev/null || :
done | sort -u | xargs -I@ find @ -name '{name}' -prune"""


class Host(Protocol):
    def run(self, script: str, /) -> str: ...


def original_of(host: Host, path: str, suffix: str = ".before-holdfast") -> str:
    """Return where the host keeps `path` with this suffix, which may be a pattern."""
    found = host.run(_FIND.format(name=path.rpartition("/")[2] + suffix)).split()
    assert found, f"{path}{suffix} is not kept"
    return found[0]
