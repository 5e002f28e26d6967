"""Which running service an operator's word means."""

from typing import Literal

from holdfast.console.protecting.found import Found
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed, Unable

Sort = Literal["unit", "container", "compose"]


async def find(name: str, sort: Sort | None, engine: str | None) -> Found:
    """The one unit, container or Compose project of that name. Raises HoldfastError."""
    try:
        from holdfast.console.protecting.containers import find_container, find_project
        from holdfast.console.protecting.units import find_unit
    except ImportError as error:
        cure = "pip install 'holdfast[host]'"
        raise HoldfastError("it is not installed", place=str(error.name), cure=cure) from error
    finders = {
        "unit": lambda: find_unit(name, engine),
        "container": lambda: find_container(name, engine),
        "compose": lambda: find_project(name, engine),
    }
    sort = sort or ("unit" if name.endswith(".service") else None)
    found, unknown = list[Found](), set[str]()
    for each in [sort] if sort else finders:
        try:
            if name and (one := await finders[each]()):
                found.append(one)
        except Unable:
            pass  # no engine is installed
        except ActionFailed as error:
            unknown.add(str(error))
    if len(found) > 1:
        problem = f"it could mean {' or '.join(one.title for one in found)}"
        raise HoldfastError(problem, place=name, cure="add --kind unit, container or compose")
    if not found:
        raise HoldfastError(
            "; ".join(["nothing of that name is found running on this host", *sorted(unknown)]),
            place=name,
            cure="run this as root on the node where it runs, with the name that `systemctl`, "
            "`docker ps` or `docker compose ls` shows",
        )
    return found[0]
