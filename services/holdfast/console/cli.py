"""`holdfast`: the command line. Commands are imported when they are called, so it starts fast.

Exit codes: 0 it is as it should be, 1 it is not, 2 the command could not do its work.
"""

import atexit
import gc
import logging
import sys
from typing import Literal

from cyclopts import App, CycloptsError, Parameter

from holdfast.errors import HoldfastError

COLLECT_AFTER = 100_000
"""New objects between two runs of the garbage collector."""
_COMMANDS = {
    "demo": (
        "holdfast.console.commands.demo:demo",
        "Demonstrate a restart, a failover and a diagnosis on this machine.",
    ),
    "up": ("holdfast.console.commands.up:up", "Run a whole cluster on this machine."),
    "down": ("holdfast.console.commands.up:down", "Stop the cluster that `up` left running."),
    "status": ("holdfast.console.commands.status:status", "Show nodes and groups."),
    "health": (
        "holdfast.console.commands.health:app",
        "Show each layer from hardware to application, and the cause.",
    ),
    "web": (
        "holdfast.console.commands.web:app",
        "Show where the web page is served, and sign in to it.",
    ),
    "events": ("holdfast.console.commands.events:events", "Show past events, or follow new ones."),
    "incidents": (
        "holdfast.console.commands.incidents:incidents",
        "List incidents, newest first.",
    ),
    "why": (
        "holdfast.console.commands.incidents:explain_incident",
        "Explain an incident, cause by cause.",
    ),
    "ack": (
        "holdfast.console.commands.notify:ack",
        "Pause the reminders of an incident for a while.",
    ),
    "switchover": (
        "holdfast.console.commands.group:switchover",
        "Stop a group cleanly and start it on another node.",
    ),
    "stop": ("holdfast.console.commands.group:stop", "Stop a group and keep it stopped."),
    "start": ("holdfast.console.commands.group:start", "Start a group that is held or stopped."),
    "try": (
        "holdfast.console.commands.try_group:try_",
        "Check which nodes could run a group, without starting it.",
    ),
    "rehearse": (
        "holdfast.console.commands.rehearse:rehearse",
        "Start a group on a standby, in isolation, while production runs.",
    ),
    "protect": (
        "holdfast.console.commands.protect:protect",
        "Take over a service that runs on this host.",
    ),
    "unprotect": (
        "holdfast.console.commands.unprotect:unprotect",
        "Return a protected service to this host, with its data.",
    ),
    "lead": ("holdfast.console.commands.lead:lead", "Hand the deciders' leadership to a place."),
    "whatif": (
        "holdfast.console.commands.whatif:whatif",
        "Predict the outcome of a failure or a request.",
    ),
    "init": ("holdfast.console.commands.init:init", "Make a cluster's file, keys and bundles."),
    "deploy": ("holdfast.console.commands.deploy:deploy", "Install all places over ssh."),
    "join": ("holdfast.console.commands.deploy:join", "Install a place's bundle on this machine."),
    "upgrade": (
        "holdfast.console.commands.deploy:upgrade",
        "Install another version, one place at a time.",
    ),
    "keys": ("holdfast.console.commands.keys:app", "List, revoke and replace the cluster's keys."),
    "backup": (
        "holdfast.console.commands.backup:backup",
        "Back up the configuration, the keys and the record.",
    ),
    "restore": ("holdfast.console.commands.backup:restore", "Unpack a backup."),
    "replace": (
        "holdfast.console.commands.replace:replace",
        "Give a place a new machine, disk or address.",
    ),
    "rescue": (
        "holdfast.console.commands.rescue:rescue",
        "Run a group on this host when its cluster is gone.",
    ),
    "rebuild": (
        "holdfast.console.commands.rebuild:rebuild",
        "Make a whole cluster again after a rescue, or without its keys.",
    ),
    "doctor": (
        "holdfast.console.commands.doctor:doctor",
        "Check the cluster, or blank hosts, for mistakes.",
    ),
    "report": (
        "holdfast.console.commands.report:report",
        "Write one file for a bug report, without secrets.",
    ),
    "agents": ("holdfast.console.commands.agents:agents", "List and explain installed OCF agents."),
    "completion": (
        "holdfast.console.cli:completion",
        "Print the script that completes commands in a shell.",
    ),
    "bus-config": (
        "holdfast.console.commands.init:bus_config",
        "Write a nats-server configuration.",
    ),
}
_GROUPS = {
    "config": (
        "The cluster file.",
        {
            "check": (
                "holdfast.console.commands.config_check:check",
                "Check a cluster file and list its problems.",
            ),
            "plan": (
                "holdfast.console.commands.config_plan:plan_",
                "Show what applying a cluster file would do.",
            ),
            "apply": (
                "holdfast.console.commands.config_apply:apply",
                "Apply a cluster file on every place.",
            ),
            "edit": (
                "holdfast.console.commands.config_apply:edit",
                "Edit the configuration, then apply it.",
            ),
            "show": (
                "holdfast.console.commands.config_history:show",
                "Print the configuration in use.",
            ),
            "diff": (
                "holdfast.console.commands.config_history:diff",
                "Compare the configuration with a file, or with the previous one.",
            ),
            "history": (
                "holdfast.console.commands.config_history:history",
                "List what was applied: when, by whom, why.",
            ),
            "rollback": (
                "holdfast.console.commands.config_apply:rollback",
                "Apply an earlier configuration again.",
            ),
        },
    ),
    "volume": (
        "Volumes and their copies.",
        {
            "list": ("holdfast.console.commands.volume:show", "Show every copy of every volume."),
            "status": (
                "holdfast.console.commands.volume:show",
                "Show the copies of one volume, or of all.",
            ),
            "create": (
                "holdfast.console.commands.volume:create",
                "Create a volume that the cluster file defines.",
            ),
            "attach": (
                "holdfast.console.commands.volume_attach:attach",
                "Attach a volume as a disk on this host.",
            ),
            "detach": (
                "holdfast.console.commands.volume_attach:detach",
                "Remove a volume's disk from this host.",
            ),
            "members": ("holdfast.console.commands.volume:members", "Add or remove a copy."),
            "clients": (
                "holdfast.console.commands.volume_clients:clients",
                "Certificates for NBD clients on other machines.",
            ),
            "verify": (
                "holdfast.console.commands.volume_verify:verify",
                "Compare the copies with the primary's.",
            ),
            "repair": (
                "holdfast.console.commands.volume_verify:repair",
                "Make copies that differ equal, or undo that.",
            ),
            "resize": (
                "holdfast.console.commands.volume:resize",
                "Grow a volume to the size in the cluster file.",
            ),
            "resolve": ("holdfast.console.commands.volume:resolve", "End a split brain of DRBD."),
            "snapshot": (
                "holdfast.console.commands.volume_snapshot:app",
                "Keep the present state of a group's volumes on one node.",
            ),
            "export": (
                "holdfast.console.commands.volume_export:export",
                "Write a group's volumes to a file or a pipe, for a backup.",
            ),
            "restore": (
                "holdfast.console.commands.volume_restore:restore",
                "Replace a group's volumes by a snapshot or an exported image.",
            ),
            "fallback": ("holdfast.console.commands.volume:fallback", "Undo an unfinished resync."),
        },
    ),
    "fence": (
        "Confirm or allow the fencing of a node.",
        {
            "confirm": (
                "holdfast.console.commands.fence:confirm",
                "Confirm that a silent node is off.",
            ),
            "allow": (
                "holdfast.console.commands.fence:allow",
                "Switch off a silent node whose fence is held back.",
            ),
        },
    ),
    "notify": (
        "Messages to people.",
        {
            "list": ("holdfast.console.commands.notify:list_", "Show the open troubles."),
            "test": (
                "holdfast.console.commands.notify:try_channel",
                "Send a test message to a channel.",
            ),
        },
    ),
    "audit": (
        "Verify the record and past decisions.",
        {
            "verify": (
                "holdfast.console.commands.audit:audit_verify",
                "Check the record for damage, forgery, gaps and actions without a cause.",
            ),
            "heads": (
                "holdfast.console.commands.audit:audit_heads",
                "Print the heads that the places remember, to verify an export.",
            ),
            "acknowledge": (
                "holdfast.console.commands.audit:audit_acknowledge",
                "Acknowledge what the record lacks after a lost or restored disk.",
            ),
            "replay": (
                "holdfast.console.commands.audit:audit_replay",
                "Replay the deciders' inputs and compare the decisions.",
            ),
        },
    ),
    "maintenance": (
        "Work on the cluster, a node or a group without the decider's interference.",
        {
            "on": (
                "holdfast.console.commands.maintenance:on",
                "Begin maintenance for a limited time.",
            ),
            "off": ("holdfast.console.commands.maintenance:off", "End a maintenance."),
            "list": (
                "holdfast.console.commands.maintenance:list_",
                "Show maintenance and quarantine.",
            ),
        },
    ),
    "group": (
        "One group.",
        {
            "clear": (
                "holdfast.console.commands.maintenance:clear_group",
                "Forget a group's failures.",
            )
        },
    ),
    "node": (
        "One node.",
        {
            "add": ("holdfast.console.commands.membership:add_node", "Add a host without a vote."),
            "remove": (
                "holdfast.console.commands.membership:remove_node",
                "Remove a host without a vote.",
            ),
            "drain": ("holdfast.console.commands.drain:drain", "Empty a node, and keep it empty."),
            "ready": ("holdfast.console.commands.drain:ready", "Let groups run on a node again."),
            "clear": (
                "holdfast.console.commands.maintenance:clear_node",
                "Forget a node's failures.",
            ),
        },
    ),
    "operator": (
        "The people who may give commands.",
        {
            "add": ("holdfast.console.commands.operator:add", "Give a person a key of their own."),
            "list": ("holdfast.console.commands.operator:list_", "List the operators' keys."),
            "remove": ("holdfast.console.commands.operator:remove", "Retire an operator's key."),
        },
    ),
    "witness": (
        "The witness.",
        {
            "replace": (
                "holdfast.console.commands.membership:replace_witness",
                "Move a witness to a new machine.",
            ),
            "add": (
                "holdfast.console.commands.membership:add_witness",
                "Add a witness without a vote.",
            ),
            "remove": (
                "holdfast.console.commands.membership:remove_node",
                "Remove a witness without a vote.",
            ),
        },
    ),
    "voters": (
        "The places that vote.",
        {"set": ("holdfast.console.commands.membership:set_voters", "Change the list of voters.")},
    ),
    "host": (
        "One host of a cluster on this machine.",
        {
            "kill": (
                "holdfast.console.commands.up:kill_host",
                "Kill a host as a loss of power would.",
            ),
            "start": ("holdfast.console.commands.up:start_host", "Start a host that is off."),
        },
    ),
}


def completion(shell: Literal["bash", "zsh", "fish"], /) -> None:
    """Print the script that completes commands and options in a shell.

    For bash: `holdfast completion bash > ~/.local/share/bash-completion/completions/holdfast`.

    Parameters
    ----------
    shell
        The shell.
    """
    sys.stdout.write(build().generate_completion(shell=shell))


def build() -> App:
    """The command line as an application."""
    app = App(
        name="holdfast",
        help="Keeps services running on a few hosts, and records what it did and why.",
        default_parameter=Parameter(negative=()),
    )
    _register(app, _COMMANDS)
    for name, (text, commands) in _GROUPS.items():
        group = App(name=name, help=text)
        _register(group, commands)
        app.command(group)
    return app


def _register(app: App, commands: dict[str, tuple[str, str]]) -> None:
    for name, (target, text) in commands.items():
        app.command(target, name=name, help=text)


def main() -> None:
    """Entry point; ends the process with the command's exit code."""
    # Most of a command's time is imports, whose objects stay: collecting them is wasted.
    gc.set_threshold(COLLECT_AFTER)
    atexit.register(gc.freeze)
    # What the bus logs of its tries is for services; a command says its error itself, once.
    # The same goes for the libraries below it, which would write to the terminal otherwise.
    logging.getLogger().addHandler(logging.NullHandler())
    from holdfast.client.terminal import Console
    from holdfast.local.printing import guard_standard_streams

    guard_standard_streams()
    app = build()
    app.error_console = Console(stderr=True)
    if sys.argv[1:] in ([], ["-h"], ["--help"]):
        from holdfast.console.help import ByTask

        app.help_formatter = ByTask()
    try:
        app(sys.argv[1:], exit_on_error=False)
    except HoldfastError as error:
        _print_error(error)
        sys.exit(2)
    except CycloptsError:
        sys.exit(2)  # it printed what is wrong
    except KeyboardInterrupt:
        sys.exit(130)
    except BrokenPipeError:
        sys.stderr.close()  # the reader of our output has gone; nothing is left to say
        sys.exit(0)


def _print_error(error: HoldfastError) -> None:
    from rich.markup import escape

    from holdfast.client.terminal import Console

    console = Console(stderr=True, soft_wrap=True, highlight=False)
    for one in error.each():
        console.print(f"[bold red]error:[/] {escape(f'{one.place}: {one.problem}')}")
        console.print(f"[bold]cure:[/] {escape(one.cure)}")
