"""`holdfast`: the command line. Commands are imported when they are called, so it starts fast.

Exit codes: 0 it is as it should be, 1 it is not, 2 the command could not do its work.
"""

import atexit
import gc
import logging
import sys
from collections.abc import Sequence
from typing import Literal

from cyclopts import App, Parameter

from holdfast.client.terminal import Console, print_json
from holdfast.console.frame import process
from holdfast.local.printing import guard_standard_streams
lazy from holdfast.console.help import ByTask
lazy from holdfast.console.versions import describe_versions

COLLECT_AFTER = 100_000
"""New objects between two runs of the garbage collector."""
_COMMANDS = {
    "demo": ("demo:demo", "Demonstrate a restart, a failover and a diagnosis on this machine."),
    "up": ("up:up", "Run a whole cluster on this machine."),
    "down": ("up:down", "Stop the cluster that `up` left running."),
    "status": ("status:status", "Show nodes and groups."),
    "health": ("health:app", "Show the health of each layer, from hardware to application."),
    "web": ("web:app", "Show where the web page is served, and sign in to it."),
    "events": ("events:events", "Show past events, or follow new ones."),
    "incidents": ("incidents:incidents", "List incidents, newest first."),
    "why": ("incidents:explain_incident", "Explain what caused an incident."),
    "logs": ("logs:logs", "Show what a group's programs and checks have printed."),
    "ack": ("notify:ack", "Pause the reminders of an incident for a while."),
    "switchover": ("group:switchover", "Stop a group cleanly and start it on another node."),
    "stop": ("group:stop", "Stop a group and keep it stopped."),
    "start": ("group:start", "Start a group that is held or stopped."),
    "try": ("try_group:try_", "Check which nodes could run a group, without starting it."),
    "rehearse": (
        "rehearse:rehearse",
        "Start a group on a standby, in isolation, while production runs.",
    ),
    "protect": ("protect:protect", "Take over a service that runs on this host."),
    "unprotect": ("unprotect:unprotect", "Return a protected service to this host, with its data."),
    "lead": ("lead:lead", "Make a place the leader of the deciders."),
    "whatif": ("whatif:whatif", "Predict the outcome of a failure or a request."),
    "init": ("init:init", "Create a cluster's file, keys and bundles."),
    "deploy": ("deploy:deploy", "Install all places (hosts and witnesses) over ssh."),
    "join": ("deploy:join", "Install a place's bundle on this machine."),
    "upgrade": ("deploy:upgrade", "Install another version, one place at a time."),
    "keys": ("keys:app", "List, revoke and replace the cluster's keys."),
    "backup": ("backup:backup", "Back up the configuration, the keys and the event log."),
    "restore": ("backup:restore", "Unpack a backup."),
    "replace": ("replace:replace", "Give a place a new machine, disk or address."),
    "rescue": ("rescue:rescue", "Run a group on this host when its cluster is gone."),
    "rebuild": (
        "rebuild:rebuild",
        "Rebuild the cluster after a rescue or the loss of its keys.",
    ),
    "doctor": ("doctor:doctor", "Check the cluster, or blank hosts, for mistakes."),
    "report": ("report:report", "Write one file for a bug report, without secrets."),
    "agents": ("agents:agents", "List and explain installed OCF agents."),
    "manual": ("manual:manual", "Read the manual of this version."),
    "completion": (
        "holdfast.console.cli:completion",
        "Print the script that completes commands in a shell.",
    ),
    "bus-config": ("init:bus_config", "Write a nats-server configuration."),
}
_GROUPS = {
    "config": (
        "Check, show and change the configuration.",
        {
            "check": ("config_check:check", "Check a cluster file and list its problems."),
            "plan": ("config_plan:plan_", "Show what applying a cluster file would do."),
            "apply": ("config_apply:apply", "Apply a cluster file on every place."),
            "edit": ("config_apply:edit", "Edit the configuration, then apply it."),
            "show": ("config_history:show", "Print the configuration in use."),
            "diff": (
                "config_history:diff",
                "Compare the configuration with a file, or with the previous one.",
            ),
            "history": ("config_history:history", "List the applied configurations."),
            "rollback": ("config_apply:rollback", "Apply an earlier configuration again."),
        },
    ),
    "volume": (
        "Manage volumes and their copies.",
        {
            "list": ("volume:show", "Show every copy of every volume."),
            "status": ("volume:show", "Show the copies of one volume, or of all."),
            "create": ("volume:create", "Create a volume that the cluster file defines."),
            "attach": ("volume_attach:attach", "Attach a volume as a disk on this host."),
            "detach": ("volume_attach:detach", "Remove a volume's disk from this host."),
            "members": ("volume:members", "Add or remove a copy."),
            "clients": (
                "volume_clients:clients",
                "Manage the certificates of NBD clients on other machines.",
            ),
            "verify": ("volume_verify:verify", "Compare the copies with the primary's."),
            "repair": ("volume_verify:repair", "Repair copies that differ, or undo a repair."),
            "resize": ("volume:resize", "Grow a volume to the size in the cluster file."),
            "resolve": ("volume:resolve", "End a DRBD split brain."),
            "snapshot": (
                "volume_snapshot:app",
                "Create, list and delete snapshots of a group's volumes.",
            ),
            "export": (
                "volume_export:export",
                "Write a group's volumes to a file or a pipe, for a backup.",
            ),
            "restore": (
                "volume_restore:restore",
                "Restore a group's volumes from a snapshot or an exported image.",
            ),
            "fallback": ("volume:fallback", "Undo an unfinished resync."),
        },
    ),
    "fence": (
        "Confirm or allow the fencing of a node.",
        {
            "confirm": ("fence:confirm", "Confirm that a silent node is off."),
            "allow": ("fence:allow", "Allow the postponed fencing of a silent node."),
        },
    ),
    "notify": (
        "List open problems, and test notification channels.",
        {
            "list": ("notify:list_", "Show the open problems."),
            "test": ("notify:try_channel", "Send a test message to a channel."),
        },
    ),
    "audit": (
        "Verify the event log and past decisions.",
        {
            "verify": (
                "audit:audit_verify",
                "Check the event log for damage, forgery, gaps and actions without a cause.",
            ),
            "heads": (
                "audit:audit_heads",
                "Print the signed heads of the event log, to verify an export.",
            ),
            "acknowledge": (
                "audit:audit_acknowledge",
                "Acknowledge that events are missing after a disk was lost or restored.",
            ),
            "replay": (
                "audit:audit_replay",
                "Replay the deciders' inputs and compare the decisions.",
            ),
        },
    ),
    "maintenance": (
        "Manage maintenance of the cluster, a node or a group.",
        {
            "on": ("maintenance:on", "Begin maintenance for a limited time."),
            "off": ("maintenance:off", "End maintenance."),
            "list": ("maintenance:list_", "Show maintenance and quarantine."),
        },
    ),
    "group": (
        "Clear a group's failures, and keep its standbys equal.",
        {
            "clear": ("maintenance:clear_group", "Forget a group's failures."),
            "sync": ("group_sync:sync", "Copy the files in which the standbys differ."),
        },
    ),
    "node": (
        "Add, remove and drain nodes.",
        {
            "add": ("membership:add_node", "Add a host without a vote."),
            "remove": ("membership:remove_node", "Remove a host without a vote."),
            "drain": ("drain:drain", "Empty a node, and keep it empty."),
            "ready": ("drain:ready", "Let groups run on a node again."),
            "clear": ("maintenance:clear_node", "Forget a node's failures."),
        },
    ),
    "operator": (
        "Manage the people who may give commands.",
        {
            "add": ("operator:add", "Give a person a key of their own."),
            "list": ("operator:list_", "List the operators' keys."),
            "remove": ("operator:remove", "Retire an operator's key."),
        },
    ),
    "witness": (
        "Add, remove and replace witnesses.",
        {
            "replace": ("membership:replace_witness", "Move a witness to a new machine."),
            "add": ("membership:add_witness", "Add a witness without a vote."),
            "remove": ("membership:remove_node", "Remove a witness without a vote."),
        },
    ),
    "voters": (
        "Choose the places that vote.",
        {"set": ("membership:set_voters", "Change the list of voters.")},
    ),
    "host": (
        "Kill or start a host of a cluster on this machine.",
        {
            "kill": ("up:kill_host", "Kill a host as a loss of power would."),
            "start": ("up:start_host", "Start a host that is off."),
        },
    ),
}


def completion(shell: Literal["bash", "zsh", "fish"], /, *, json: bool = False) -> None:
    """Print the script that completes commands and options in a shell.

    For bash, run `holdfast completion bash > ~/.local/share/bash-completion/completions/holdfast`.

    Parameters
    ----------
    shell
        The shell.
    json
        Print the result as JSON, under the key script.
    """
    script = build().generate_completion(shell=shell)
    if json:
        print_json(script=script)
    else:
        sys.stdout.write(script)


def build(words: Sequence[str] = ()) -> App:
    """The command line as an application. The command that `words` name has its whole help."""
    app = App(
        name="holdfast",
        help="Holdfast keeps services running on a few hosts, and records what it did and why.",
        default_parameter=Parameter(negative=()),
    )
    _register(app, _COMMANDS, words[:1])
    for name, (text, commands) in _GROUPS.items():
        group = App(name=name, help=text)
        _register(group, commands, words[1:2])
        app.command(group)
    return app


def _register(app: App, commands: dict[str, tuple[str, str]], named: Sequence[str]) -> None:
    for name, (target, text) in commands.items():
        path = target if "." in target else f"holdfast.console.commands.{target}"
        # The short text spares a list of commands their imports, but hides the docstring.
        app.command(path, name=name, help=None if name in named else text)


def main() -> None:
    """Entry point; ends the process with the command's exit code."""
    # Most of a command's time is imports, whose objects stay: collecting them is wasted.
    gc.set_threshold(COLLECT_AFTER)
    atexit.register(gc.freeze)
    # What the bus logs of its tries is for services; a command says its error itself, once.
    # The same goes for the libraries below it, which would write to the terminal otherwise.
    logging.getLogger().addHandler(logging.NullHandler())

    guard_standard_streams()
    # A refused login must be seen even if the next server lets the command succeed.
    logging.getLogger("holdfast.bus.login").addHandler(logging.StreamHandler())
    # So must the reason why a user's own kind is missing.
    logging.getLogger("holdfast.kinds.registry").addHandler(logging.StreamHandler())
    app = build(sys.argv[1:])
    app.error_console = Console(stderr=True)
    if sys.argv[1:] in ([], ["-h"], ["--help"]):
        app.help_formatter = ByTask()
    if sorted(sys.argv[1:]) == ["--verbose", "--version"]:
        sys.stdout.write(describe_versions())
        return
    sys.exit(process.run(app, sys.argv[1:]))
