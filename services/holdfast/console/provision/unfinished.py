"""Whether a rotation of keys is unfinished in the folder of `holdfast init`."""

from pathlib import Path

from holdfast.errors import HoldfastError

ROTATION = "rotation.d"
"""The subfolder with its progress and its new keys. No place can have this name."""


def rotating(out: Path) -> bool:
    """Whether the folder has one."""
    return (out / ROTATION).is_dir()


def refuse_during_rotation(out: Path) -> None:
    """For commands that issue keys, which the rotation would miss. Raises HoldfastError."""
    if rotating(out):
        cure = "finish it first: `holdfast keys rotate --finish`"
        raise HoldfastError("a rotation of keys is unfinished", place=str(out), cure=cure)
