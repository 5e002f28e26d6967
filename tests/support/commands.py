"""The tree of commands, and the lines with which tests repeat those that change something."""

import json

from holdfast.console.cli import build

ON_ONE_MACHINE = """
maintenance on --for 1h --reason twice
maintenance off
stop ledger
start ledger --on alpha
switchover ledger --to beta
switchover ledger --to alpha --at {tomorrow}
switchover ledger --cancel
node drain beta
node ready beta
lead beta
config apply {file} --yes
config rollback 1 --yes
volume snapshot delete ledger kept
volume members remove ledger beta
volume members add ledger beta --wait
operator add ann
operator remove ann
host kill witness
host start witness
restore {folder}/backup --out {folder}/restored
init --config {file} --out {folder}/keys
bus-config -c {file} --place beta --secrets {folder}/keys/beta --store /s --out {folder}/bus
""".strip().splitlines()
"""In this order each changes something the first time, and nothing the second time."""

ALREADY_SO = """
group clear ledger
node clear beta
config edit --yes
audit acknowledge beta --reason twice
volume create ledger
volume resize ledger
volume resolve ledger --discard beta
volume verify ledger --wait
volume detach ledger --at {folder}/attached
""".strip().splitlines()
"""A healthy cluster is as these ask."""

OVER_SSH = """
protect redis-server --local-data --yes
unprotect redis-server --yes
volume clients add backup
witness add gamma={gamma} archives
keys revoke gamma
keys admit gamma
witness remove gamma
node add gamma={gamma} archives --fence gamma={fence}
node remove gamma
""".strip().splitlines()

ALREADY_SO_OVER_SSH = """
deploy archives
upgrade archives
voters set alpha beta witness
witness replace witness={witness}
""".strip().splitlines()


def tree(app=None, path=()):
    """The name and the application of each command."""
    app = app or build()
    if app.default_command is not None:
        yield " ".join(path), app
    for word in app:
        if not word.startswith("-"):
            yield from tree(app[word], (*path, word))


def flags(app):
    return {name for one in app.assemble_argument_collection() for name in one.names}


def command_of(line):
    """The name and the application of the command that a line begins with."""
    return max(one for one in tree() if f"{line} ".startswith(f"{one[0]} "))


def changed(output):
    """What the JSON of a successful command says."""
    result = json.loads(output)
    assert result.get("done", True), result
    return result["changed"]
