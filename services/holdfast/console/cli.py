"""`holdfast`: the command line. Commands are imported when they are called, so it starts fast.

Exit codes: 0 it is as it should be, 1 it is not, 2 the command could not do its work.
"""

import logging
import sys

from cyclopts import App, CycloptsError, Parameter

from holdfast.errors import HoldfastError

_COMMANDS = {
    "demo": ("holdfast.console.demo.command:demo", "See it save a service, twice, in a minute."),
    "up": ("holdfast.console.up:up", "Run a whole cluster on this machine."),
    "down": ("holdfast.console.up:down", "Stop the cluster that `up` left running."),
    "status": ("holdfast.console.status:status", "Show nodes and groups."),
    "events": ("holdfast.console.events:events", "Show what happened, and what happens."),
    "incidents": (
        "holdfast.console.incidents:incidents",
        "List incidents, newest first: the way into `why`.",
    ),
    "why": ("holdfast.console.record_commands:explain", "Explain an incident, cause by cause."),
    "switchover": ("holdfast.console.group:switchover", "Move a group to another node, in order."),
    "stop": ("holdfast.console.group:stop", "Stop a group and keep it stopped."),
    "start": ("holdfast.console.group:start", "Start a group that is held or stopped."),
    "try": ("holdfast.console.trying:try_", "Could each node run a group? Nothing is started."),
    "protect": (
        "holdfast.console.protecting.command:protect",
        "Take over a service that runs on this host.",
    ),
    "lead": ("holdfast.console.lead:lead", "Hand the deciders' leadership to a place."),
    "whatif": ("holdfast.console.whatif:whatif", "What would happen if? Asked of the live state."),
    "init": ("holdfast.console.init:init", "Make a cluster's file, keys and bundles."),
    "deploy": ("holdfast.console.deploying.deploy:deploy", "Install all places over ssh."),
    "join": ("holdfast.console.deploying.join:join", "Install a place's bundle on this machine."),
    "upgrade": ("holdfast.console.deploying.deploy:upgrade", "Change the version, place by place."),
    "backup": (
        "holdfast.console.backup.saving:backup",
        "Save what a lost place, or cluster, needs.",
    ),
    "restore": ("holdfast.console.backup.restoring:restore", "Unpack a backup."),
    "agents": ("holdfast.console.agents:agents", "List and explain installed OCF agents."),
    "bus-config": ("holdfast.console.init:bus_config", "Write a nats-server configuration."),
}
_GROUPS = {
    "config": (
        "The cluster file.",
        {
            "check": (
                "holdfast.console.config_check:check",
                "Find every problem of a cluster file.",
            ),
            "plan": (
                "holdfast.console.configuring.apply:plan_",
                "What would a cluster file change, and what would happen?",
            ),
            "apply": (
                "holdfast.console.configuring.apply:apply",
                "Apply a cluster file: every place takes it over.",
            ),
            "edit": (
                "holdfast.console.configuring.edit:edit",
                "Edit the configuration, then apply it.",
            ),
            "show": (
                "holdfast.console.configuring.history:show",
                "Print the configuration in use.",
            ),
            "diff": (
                "holdfast.console.configuring.history:diff",
                "Compare the configuration with a file, or with the previous one.",
            ),
            "history": (
                "holdfast.console.configuring.history:history",
                "List what was applied: when, by whom, why.",
            ),
            "rollback": (
                "holdfast.console.configuring.apply:rollback",
                "Apply an earlier configuration again.",
            ),
        },
    ),
    "volume": (
        "Replicated volumes.",
        {
            "list": ("holdfast.console.volume:show", "Show every copy of every volume."),
            "status": ("holdfast.console.volume:show", "Show the copies of one volume, or of all."),
            "create": ("holdfast.console.volume:create", "Make a volume of the cluster file."),
            "attach": (
                "holdfast.console.volume_attach:attach",
                "Make a volume a disk of this host.",
            ),
            "detach": (
                "holdfast.console.volume_attach:detach",
                "Remove a volume's disk from this host.",
            ),
            "members": ("holdfast.console.volume:members", "Add or remove a copy."),
            "verify": ("holdfast.console.volume:verify", "Compare a copy with the primary's."),
            "resize": (
                "holdfast.console.volume:resize",
                "Grow a volume to the size in the cluster file.",
            ),
            "resolve": ("holdfast.console.volume:resolve", "End a split brain of DRBD."),
            "fallback": ("holdfast.console.volume:fallback", "Undo an unfinished resync."),
        },
    ),
    "fence": (
        "An operator's signed word about a node.",
        {
            "confirm": ("holdfast.console.fence:confirm", "Vouch that a silent node is off."),
            "allow": ("holdfast.console.fence:allow", "Let a held node be switched off."),
        },
    ),
    "audit": (
        "The record as evidence.",
        {
            "verify": (
                "holdfast.console.record_commands:audit_verify",
                "Prove that the record is whole and every action has a cause.",
            ),
            "replay": (
                "holdfast.console.replay:audit_replay",
                "Run recorded inputs through the decider again: the same decisions?",
            ),
        },
    ),
    "maintenance": (
        "Work on the cluster, a node or a group without the decider's interference.",
        {
            "on": (
                "holdfast.console.maintenance:on",
                "Begin a maintenance, for a time and with a reason.",
            ),
            "off": ("holdfast.console.maintenance:off", "End a maintenance."),
            "list": ("holdfast.console.maintenance:list_", "Show maintenance and quarantine."),
        },
    ),
    "group": (
        "One group.",
        {"clear": ("holdfast.console.maintenance:clear_group", "Forget a group's failures.")},
    ),
    "node": (
        "One node.",
        {
            "add": ("holdfast.console.deploying.membership:add_node", "Add a host without a vote."),
            "remove": (
                "holdfast.console.deploying.membership:remove_node",
                "Remove a host without a vote.",
            ),
            "drain": ("holdfast.console.draining:drain", "Empty a node, and keep it empty."),
            "ready": ("holdfast.console.draining:ready", "Let groups run on a node again."),
            "clear": ("holdfast.console.maintenance:clear_node", "Forget a node's failures."),
        },
    ),
    "witness": (
        "The witness.",
        {
            "replace": (
                "holdfast.console.deploying.membership:replace_witness",
                "Move a witness to a new machine.",
            ),
            "add": (
                "holdfast.console.deploying.membership:add_witness",
                "Add a witness without a vote.",
            ),
            "remove": (
                "holdfast.console.deploying.membership:remove_node",
                "Remove a witness without a vote.",
            ),
        },
    ),
    "voters": (
        "The places that vote.",
        {"set": ("holdfast.console.deploying.voters:set_voters", "Change the list of voters.")},
    ),
    "host": (
        "One host of a cluster on this machine.",
        {
            "kill": ("holdfast.console.up:kill_host", "Kill a host as a loss of power would."),
            "start": ("holdfast.console.up:start_host", "Start a host that is off."),
        },
    ),
}


def build() -> App:
    """The command line as an application."""
    app = App(
        name="holdfast",
        help="Keeps stateful services alive, and proves why it did what.",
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
    # What the bus logs of its tries is for services; a command says its error itself, once.
    # The same goes for the libraries below it, which would write to the terminal otherwise.
    logging.getLogger().addHandler(logging.NullHandler())
    try:
        build()(sys.argv[1:], exit_on_error=False)
    except HoldfastError as error:
        _say(error)
        sys.exit(2)
    except CycloptsError:
        sys.exit(2)  # it printed what is wrong
    except KeyboardInterrupt:
        sys.exit(130)
    except BrokenPipeError:
        sys.stderr.close()  # the reader of our output has gone; nothing is left to say
        sys.exit(0)


def _say(error: HoldfastError) -> None:
    from rich.console import Console
    from rich.markup import escape

    console = Console(stderr=True, soft_wrap=True, highlight=False)
    console.print(f"[bold red]error:[/] {escape(f'{error.place}: {error.problem}')}")
    console.print(f"[bold]cure:[/] {escape(error.cure)}")
