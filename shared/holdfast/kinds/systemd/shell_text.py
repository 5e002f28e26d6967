"""Reads the text of a shell script: its commands, conditions and variables. Pure.

The result is an estimate. Quotes do not hide a separator, so `sh -c 'a; b'` has two commands.
"""

import re
from collections.abc import Callable, Iterator, Mapping, MutableMapping

LONGEST_LINE, LONGEST_VALUE, MOST_ALTERNATIVES = 8192, 1024, 64
UNKNOWN = "$_"
"""Stands for a value that is known only when the script runs."""
WORD = re.compile(r"""[^\s\0&<>()`"',=\[\]{}\\]+""")
_SEPARATOR = re.compile(r"(&&|\|\||[;|])")
_KEYWORD = re.compile(
    r"\s*(?:(?:function +[\w-]+|[\w-]+ *\(\))[ ()]*)?(then|else|elif|fi|do|done|\{|\})(?=\s|>|$)"
)
_ENDING = {"then": "fi", "do": "done", "{": "}"}
_NEGATION = re.compile(r"(^|\s)(!=?|-ne|-gt)\s|inactive")
_LEAVES = re.compile(r"\s*(?:(exit|die|fatal|abort|fail)|return|continue)\b")
_STOPS_AT_ERRORS = re.compile(r"(?m)^(#!\S+|set)( +-\w+)* +(-[a-z]*e|errexit)")
_ARGUMENT = r""" +(?:-\S* +)*["']?([^\s()`"';&|]+)["']? *"""
_SUBSTITUTIONS = {
    re.compile(r"`([^`]*)`"): r"$(\1)",
    re.compile(r"\$\{(\w+)\[[0@*]\]\}"): r"${\1}",
    re.compile(r"\$\{(\w+)%/\*\}"): r"${\1}/..",
    re.compile(r"\$\(pwd\)"): ".",
    re.compile(r"\$\( *(?:date|hostname|uname|basename|mktemp|whoami)\b[^()]*\)"): UNKNOWN,
    re.compile(rf"\$\( *(?:realpath|readlink|which|command){_ARGUMENT}\)"): r"\1",
    re.compile(rf"\$\( *dirname{_ARGUMENT}\)"): r"\1/..",
    re.compile(rf"\$\( *cd{_ARGUMENT}[^()]*pwd[^()]*\)"): r"\1",
}
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?::?[-=]([^{}]{0,400})|:?\?[^{}]{0,400}|%/)?\}|(\w+|[@*]))")
_ASSIGNMENT = re.compile(
    r"\s*(?:(?:export|local|readonly|declare)(?: +-\w+)* +)?(\w+)(\+?)="
    r"""("[^"]*"|'[^']*'|\$?\([^()]*\)|\S*)"""
)
_LOOP = re.compile(r"\s*for +(\w+) +in +(.*)")
_ALTERNATIVES = re.compile(r"(?<!\S)([^\s{}]*)\{([^\s{},]*,[^\s{}]*)\}(\S*)")


def standby_commands(text: str, is_guard: Callable[[str], bool]) -> Iterator[str]:
    """Yield the commands that may run on a standby, where each guard fails.

    A value of None means that the result, or whether a block runs, does not depend on a guard.
    """
    blocks: list[tuple[str, bool | None]] = []
    succeeded: bool | None = None
    stops_at_errors = _STOPS_AT_ERRORS.search(text)
    for line in _lines(text):
        pieces, skipped = ["", *_SEPARATOR.split(line)], False
        for index in range(0, len(pieces), 2):
            joint, command = pieces[index : index + 2]
            reached = None
            if joint in ("&&", "||") and succeeded is not None:
                reached = succeeded == (joint == "&&")
            skipped = reached is False or (skipped and joint == "|")
            while keyword := _KEYWORD.match(command):
                _enter(blocks, keyword[1], succeeded if keyword[1] == "then" else reached)
                command, reached = command[keyword.end() :], None
            if skipped and re.match(r"""\s*(\(|.*-\w*c +["'])""", command):
                break  # the rest of the line may be inside this command
            if skipped or not command.strip() or any(runs is False for _, runs in blocks):
                continue
            reached = reached or (joint != "||" and bool(blocks) and blocks[-1][1])
            if is_guard(command):
                succeeded = bool(_NEGATION.search(command))
                is_alone = len(pieces) == 2 and not re.match(r"\s*(if|while|until|!) ", line)
                if stops_at_errors and is_alone:
                    return
            elif "$?" in command and "[" in command and succeeded is not None:
                succeeded ^= bool(_NEGATION.search(command))
            elif reached and (leaves := _LEAVES.match(command)):
                if leaves[1] or all(ending == "fi" for ending, _ in blocks):
                    return
                blocks[:] = [(ending, False) for ending, _ in blocks]
            else:
                succeeded = succeeded if joint == "|" else None
                yield command


def _enter(blocks: list[tuple[str, bool | None]], keyword: str, runs: bool | None) -> None:
    """Open or close a block. `blocks` has the ending of each open one, and whether it runs."""
    if keyword in _ENDING:
        blocks.append((_ENDING[keyword], runs))
        return
    ending = "fi" if keyword in ("else", "elif") else keyword
    if open_ones := [index for index, block in enumerate(blocks) if block[0] == ending]:
        ran = blocks[open_ones[-1]][1]
        del blocks[open_ones[-1] :]
        if keyword == "else":
            blocks.append((ending, None if ran is None else not ran))


def _lines(text: str) -> Iterator[str]:
    """Yield whole lines without comments, and with the usual substitutions made."""
    text = re.sub(r"(?m)(^|[ \t])#.*", "", text).replace("\\\n", " ")
    text = re.sub(r"(&&|\|)[ \t]*\n", r"\1 ", text)
    text = re.sub(r"=\([^()]{0,4000}\)", lambda array: array[0].replace("\n", " "), text)
    for whole in text.split("\n"):
        line = whole[:LONGEST_LINE]
        for pattern in [*_SUBSTITUTIONS] * 2 if re.search(r"`|\$[({]", line) else ():
            line = pattern.sub(_SUBSTITUTIONS[pattern], line)
        yield line


def expand(command: str, variables: Mapping[str, str]) -> str:
    """Replace the variables of a command, and join the quoted parts of its paths."""

    def value(found: re.Match[str]) -> str:
        return variables.get(found[1] or found[3], found[2] or UNKNOWN)

    command = re.sub(r"(?<![\w/~])~(?![\w-])", "$HOME", command)
    command = _VARIABLE.sub(value, re.sub(r"""/"(?=\$)""", "/", command))[:LONGEST_LINE]
    command = re.sub(r"""(?<=[\w/.}])["'](?=/)""", "", command)
    return re.sub(r"\$\{[^{}]{0,400}\}|(?<=\))(?=/)", UNKNOWN, command)


def assign(command: str, variables: MutableMapping[str, str]) -> str:
    """Store the variables at the beginning of a command, and return the rest of it."""
    if loop := _LOOP.match(command):
        values = ",".join(WORD.findall(spell_out(loop[2])))[:LONGEST_VALUE]
        variables[loop[1]] = f"{{{values}}}" if "," in values else values
        return ""
    while found := _ASSIGNMENT.match(command):
        earlier = f"{variables.get(found[1], '')} " if found[2] else ""
        variables[found[1]] = (earlier + found[3].strip("\"'()"))[:LONGEST_VALUE]
        command = command[found.end() :]
    return command


def spell_out(command: str) -> str:
    """Replace `/srv/{a,b}` by `/srv/a /srv/b`. The variable of a loop has such a value too."""

    def words(found: re.Match[str]) -> str:
        return " ".join(
            found[1] + one + found[3] for one in found[2].split(",")[:MOST_ALTERNATIVES]
        )

    return _ALTERNATIVES.sub(words, command)[:LONGEST_LINE]
