"""A key signs only a nonce to log in, and no statement that it signs looks like a nonce."""

import asyncio
import base64
import json
import os
import random
import shutil
import sys
from contextlib import asynccontextmanager

import pytest

from holdfast.bus.client import NotANonce
from holdfast.bus.connection import Connection
from holdfast.keys import signed_list
from holdfast.keys.confirmation import ConfirmationError, fits, signed_with
from holdfast.keys.nonces import is_nonce
from tests.support.buses import WITHIN
from tests.support.cluster_file import write_cluster_file
from tests.support.subscriber import EXAMPLES, node_example
from tests.support.users import authorization
from tests.support.waiting import until

NONCE = "Ab3_x-9QrStUvWx"
STATEMENT = '["an example 1","of a statement"]'


@pytest.fixture
def server(make_nats, tmp_path):
    return make_nats(["alpha"], authorization(["operator", "reader"], tmp_path))[0]


@asynccontextmanager
async def connected(urls, seed):
    connection = Connection(urls, name="test", seed=seed)
    try:
        await asyncio.wait_for(connection.connect(), WITHIN)
        yield connection
    finally:
        await connection.close()


@asynccontextmanager
async def bad_greeter():
    """A local port that greets with a malformed nonce: its URL, and each client's first line."""
    answers = []

    async def greet(reader, writer):
        info = {"version": "2.15.1", "auth_required": True, "headers": True, "nonce": STATEMENT}
        writer.write(f"INFO {json.dumps(info)}\r\n".encode())
        try:
            answers.append(await reader.readline())
        except ConnectionError:
            answers.append(b"")
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as listening:
        yield f"nats://127.0.0.1:{listening.sockets[0].getsockname()[1]}", answers


async def test_the_key_of_a_connection_signs_a_nonce_and_nothing_else(server, tmp_path):
    seed = tmp_path / "operator.nk"
    async with connected([server.url], seed) as connection:
        sign = connection.client._signature_cb
        assert fits(NONCE, key=signed_list.public_key(seed), signature=sign(NONCE).decode())
        for text in (STATEMENT, "", NONCE[1:], NONCE * 5, f"{NONCE}\n", f"{NONCE}é", 7, [NONCE]):
            with pytest.raises(NotANonce, match=f"127.0.0.1:{server.port} .* nothing was signed"):
                sign(text)


async def test_a_rotated_key_signs_only_nonces_too(server, tmp_path):
    seed, rotated = tmp_path / "operator.nk", tmp_path / "rotated"
    rotated.mkdir()
    async with connected([server.url], seed) as connection:
        users = authorization(["operator"], rotated)
        shutil.copy(rotated / "operator.nk", seed)
        again = asyncio.Event()
        connection.on_connected.append(again.set)
        await asyncio.to_thread(server.replace, users)
        await asyncio.wait_for(again.wait(), WITHIN)
        with pytest.raises(NotANonce):
            connection.client._signature_cb(STATEMENT)


def test_every_nonce_of_a_server_is_accepted_and_no_json_array_is():
    chance = random.Random(84)
    for _ in range(1000):
        nonce = base64.urlsafe_b64encode(chance.randbytes(11)).decode().rstrip("=")
        assert is_nonce(nonce)
        assert not is_nonce(json.dumps([nonce]))


def test_no_statement_is_signed_in_the_form_of_a_nonce(tmp_path):
    authorization(["operator"], tmp_path)
    with pytest.raises(ConfirmationError, match="form of a login nonce"):
        signed_with(tmp_path / "operator.nk", lambda _: NONCE)


async def test_a_client_goes_on_to_the_next_server_also_when_it_reconnects(
    server, tmp_path, caplog
):
    async with (
        bad_greeter() as (url, answers),
        connected([url, server.url], tmp_path / "operator.nk") as connection,
    ):
        again = asyncio.Event()
        connection.on_connected.append(again.set)
        await connection.client.move_to(url)
        await asyncio.wait_for(again.wait(), WITHIN)
        await until(lambda: len(answers) == 2)
    assert answers == [b"", b""]
    assert caplog.text.count("not a login nonce") == 2


@pytest.mark.slow
@pytest.mark.parametrize("program", ["holdfast", "subscribe.py", "follow.py", "subscribe.mjs"])
async def test_a_program_reports_the_refusal_and_signs_nothing(program, server, tmp_path):
    async with bad_greeter() as (url, answers):
        if program == "holdfast":
            (tmp_path / "operator").mkdir()
            shutil.copy(tmp_path / "operator.nk", tmp_path / "operator")
            config = write_cluster_file(tmp_path, [server])
            config.write_text(config.read_text().replace(str(server.port), url.split(":")[2]))
            holdfast = shutil.which("holdfast", path=os.path.dirname(sys.executable))
            command = [holdfast, "status", "--config", config, "--secrets", tmp_path]
        elif program == "subscribe.mjs":
            command = await asyncio.to_thread(node_example, tmp_path)
        else:
            command = [sys.executable, EXAMPLES / program]
        environment = {"NATS_URL": url, "HOLDFAST_NKEY": str(tmp_path / "reader.nk")}
        process = await asyncio.create_subprocess_exec(
            *command, env=os.environ | environment, stderr=asyncio.subprocess.PIPE
        )
        try:
            assert b"nonce" in await asyncio.wait_for(process.stderr.readline(), WITHIN)
            await until(lambda: answers)
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()
    assert not any(b'"sig"' in answer for answer in answers)
