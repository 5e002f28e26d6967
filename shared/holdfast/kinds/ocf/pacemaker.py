"""Answers the Pacemaker commands that agents call, as far as one node can: `shims/` leads here.

Attributes are kept on this node until it boots. Whatever an agent expects other nodes to see, or to
outlive a boot, is refused: agents choose the copy to promote by such attributes.

Run without `site`, like `run.py`: the standard library only.
"""

import argparse
import hashlib
import os
import sys
from pathlib import Path
from typing import NoReturn

ERROR, UNSUPPORTED, NOT_FOUND = 1, 3, 105
"""Exit codes, as Pacemaker's tools have them."""


class Unsupported(Exception):
    """What was asked needs Pacemaker itself."""


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        # The message would quote values, which may be secrets.
        raise Unsupported("these arguments")


def _parser(tool: str) -> _Parser:
    parser = _Parser(add_help=False)
    parser.set_defaults(name=None, value=None, delete=False, default=None, utilization=False)
    add = parser.add_argument
    add("-N", "--node")
    if tool == "attrd_updater":
        add("-n", "--name")
        add("-U", "-v", "--update", dest="value")
        add("-D", "--delete", action="store_true")
        add("-Q", "--query", "-q", "--quiet", "-p", "--private", action="store_true")
        add("-d", "--delay", "-S", "--section", "-l", "--lifetime")
        add("ignored", nargs="*")  # several agents pass their delay without an option
        return parser
    add("-Q", "-q", "--quiet", action="store_true")
    add("-z", "--utilization", action="store_true")
    add("-v", "--update", "--parameter-value", dest="value")
    add("-r", "--resource")
    if tool == "crm_resource":
        add("-g", "--get-parameter", "-p", "--set-parameter", dest="name")
        add("-d", "--delete-parameter", dest="delete")
        return parser
    add("-n", "--name")
    add("-p", "--promotion", nargs="?", const="", default="" if tool == "crm_master" else None)
    add("-G", "--query", "--get-value", action="store_true")
    add("-D", "--delete", action="store_true")
    add("-d", "--default")
    add("-l", "--lifetime", "-t", "--type")
    return parser


def _attribute(tool: str, given: argparse.Namespace, instance: str) -> tuple[str, str]:
    """Scope and name of the attribute that is meant. Raises Unsupported."""
    if tool == "attrd_updater":
        return "status", given.name
    if tool == "crm_resource":
        if not given.utilization:
            raise Unsupported("anything but the utilization of a resource")
        return f"resource {given.resource}", given.delete or given.name
    if given.utilization:
        return "nodes", given.name
    if given.promotion is not None:
        return "status", f"master-{given.promotion or given.resource or instance}"
    if given.lifetime not in ("reboot", "status"):
        raise Unsupported("attributes of the cluster, or ones that outlive a boot")
    return "status", given.name


def answer(tool: str, arguments: list[str], *, node: str, instance: str, store: Path) -> str | None:
    """What the tool prints; None if there is no such attribute. Raises Unsupported, OSError."""
    if tool == "crm_node":
        if arguments not in (["-n"], ["--name"]):
            raise Unsupported("anything but --name")
        return f"{node}\n"
    given = _parser(tool).parse_args(arguments)
    if given.node not in (None, node, os.uname().nodename):
        raise Unsupported("attributes of other nodes")
    scope, name = _attribute(tool, given, instance)
    if not name:
        raise Unsupported("an attribute without a name")
    file = store / hashlib.sha256(ascii((node, scope, name)).encode()).hexdigest()
    if given.delete:
        file.unlink(missing_ok=True)
        return ""
    if given.value is not None:
        store.mkdir(mode=0o700, exist_ok=True)
        new = file.with_suffix(f".{os.getpid()}")
        new.write_bytes(os.fsencode(given.value))
        new.replace(file)
        return ""
    try:
        value = os.fsdecode(file.read_bytes())
    except FileNotFoundError:
        if (value := given.default) is None:
            return None
    if tool == "attrd_updater":
        return f'name="{name}" host="{node}" value="{value}"\n'
    bare = given.quiet or tool == "crm_resource"
    return f"{value}\n" if bare else f"scope={scope}  name={name} value={value}\n"


def main(tool: str, arguments: list[str]) -> int:
    """Run one tool, in the environment of an agent."""
    store = Path(os.environ.get("HA_RSCTMP", "/run/resource-agents"), "holdfast-attributes")
    node, instance = os.environ["HOLDFAST_NODE"], os.environ["OCF_RESOURCE_INSTANCE"]
    try:
        output = answer(tool, arguments, node=node, instance=instance, store=store)
    except Unsupported as error:
        cure = "configure the agent for a single copy, without promotion"
        sys.stderr.write(f"{tool}: Holdfast does not support {error}: {cure}\n")
        return UNSUPPORTED
    except OSError as error:
        sys.stderr.write(f"{tool}: {store}: {error.strerror}: recovery must be able to write it\n")
        return ERROR
    if output is None:
        return NOT_FOUND
    sys.stdout.buffer.write(os.fsencode(output))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
