"""Keeps an upgrade from losing a kind that a user installed into a machine's environment."""

from importlib.metadata import distributions
from pathlib import Path

from holdfast.console.deploy.machine import Failed
from holdfast.kinds.registry import GROUP
from holdfast.local.paths import OWN_KINDS

_PACKAGES = "lib/python3*/site-packages"


def require_kept(old: str, new: str) -> None:
    """Raise Failed if the environment `old` has a kind that `new` would not find."""
    kept = _find_kinds(*Path(new).glob(_PACKAGES), Path(OWN_KINDS))
    if old and (lost := _find_kinds(*Path(old).glob(_PACKAGES)) - kept):
        raise Failed(
            f"the kind `{min(lost)}` is installed in {old}, which the new version does not read",
            f"install it in {OWN_KINDS} as `holdfast manual own-kind` says, or uninstall it",
        )


def _find_kinds(*folders: Path) -> set[str]:
    packages = distributions(path=list(map(str, folders)))
    return {point.name for one in packages for point in one.entry_points.select(group=GROUP)}
