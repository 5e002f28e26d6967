"""`holdfast web`: where the page is served, a link that signs in, and the entry of a user."""

import asyncio
import getpass
import re
import sys
import time

from cyclopts import App

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import sign_in as tokens
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Which, connected
from holdfast.client.terminal import Console, print_json
from holdfast.config.web import USER_NAME
from holdfast.console.provision.credentials import seed_file
from holdfast.errors import HoldfastError
from holdfast.keys.operators import OPERATOR, own_user
from holdfast.wire.web import PageReply, PageRequest

ASK_TIMEOUT = 5.0
SHORTEST_PASSWORD = 12
NOBODY = (
    "no web service answers: start it with `systemctl start holdfast@web` on the places that "
    "serve the page, by default the last two voters; `holdfast upgrade` installs it"
)

app = App(name="web")


@app.default
async def web(*, sign_in: bool = False, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Show where the web page is served.

    The command exits with 0 if at least one place serves the page, and 1 if none does.

    Parameters
    ----------
    sign_in
        Print links that sign you in, with the right to act. Whoever opens one within ten minutes is
        signed in under the name of your key.
    json
        Print a JSON list with place, url and problem.
    """
    where = which.find()
    async with connected(where) as bus:
        names = list(where.cluster.places())
        replies = await asyncio.gather(*(_ask(bus, name) for name in names))
    suffix = f"/#sign-in={_link(where)}" if sign_in else ""
    pages = [
        {"place": name, "url": "" if one.problem else one.url + suffix, "problem": one.problem}
        for name, one in zip(names, replies, strict=True)
        if one.url or one.problem
    ]
    console = Console(soft_wrap=True)
    if json:
        print_json(pages)
    else:
        lines = [f"{one['place']}: {one['url'] or one['problem']}" for one in pages]
        console.out("\n".join(lines) or NOBODY)
    return 0 if any(one["url"] for one in pages) else 1


@app.command
def user(name: str, /, *, act: bool = False, json: bool = False) -> int:
    """Print the table of the cluster file that lets a person sign in to the web page.

    The command asks for the password, or reads one line from standard input if that is not a
    terminal. Add the table to the cluster file, and run `holdfast config apply`.

    Parameters
    ----------
    name
        The name under which the person signs in, and appears in the event log.
    act
        Also let the person switch over, drain, begin or end maintenance, and acknowledge incidents.
    json
        Print the result as JSON: name, password (the hash) and may.
    """
    if not re.match(USER_NAME, name):
        cure = "use at most 64 letters, digits and `_.@-`"
        raise HoldfastError("not a user's name", place=repr(name), cure=cure)
    key = name if re.fullmatch(r"[\w-]+", name) else f'"{name}"'
    stored, may = tokens.hashed(_password()), "act" if act else "look"
    if json:
        print_json(name=name, password=stored, may=may)
    else:
        sys.stdout.write(f'\n[web.users.{key}]\npassword = "{stored}"\nmay = "{may}"\n')
    return 0


def _password() -> str:
    if sys.stdin.isatty():
        password = getpass.getpass("Password: ")
        if password != getpass.getpass("Again: "):
            raise HoldfastError("the two differ", place="the password", cure="try again")
    else:
        line = sys.stdin.buffer.readline(8 * tokens.LONGEST_PASSWORD)
        password = line.decode("utf-8-sig", errors="replace").rstrip("\r\n")
    if not password.isprintable() or "\ufffd" in password:
        cure = "use only what can be typed into a browser, in UTF-8"
        raise HoldfastError(
            "has a control character, or is no text", place="the password", cure=cure
        )
    if not SHORTEST_PASSWORD <= len(password) <= tokens.LONGEST_PASSWORD:
        cure = f"use {SHORTEST_PASSWORD} to {tokens.LONGEST_PASSWORD} characters"
        raise HoldfastError(f"has {len(password)} characters", place="the password", cure=cure)
    return password


async def _ask(bus: Bus, place: str) -> PageReply:
    subject = subjects.admin(f"web-{place}")
    try:
        return await bus.request(subject, PageRequest(), PageReply, timeout=ASK_TIMEOUT)
    except BusError:
        return PageReply()


def _link(where: Target) -> str:
    return tokens.link(
        where.cluster.cluster.name,
        seed_file(where.secrets, OPERATOR),
        user=own_user(where.secrets),
        login=getpass.getuser(),
        now=time.time(),
    )
