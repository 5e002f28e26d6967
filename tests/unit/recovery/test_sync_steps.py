"""Who can have a node send or replace files, and what the bus sees of them."""

import hashlib
import json
from types import SimpleNamespace

import msgspec
import pytest

from holdfast.console.provision import credentials
from holdfast.errors import HoldfastError
from holdfast.events.signatures import RequestProof
from holdfast.keys import operators, sealing
from holdfast.recovery.shell.file_sync import FileSync
from holdfast.recovery.sync import steps
from holdfast.recovery.sync.job import Job
from holdfast.structs import replace
from holdfast.wire.audit import CommandRequest
from holdfast.wire.file_sync import COMMAND, GiveKey, Outcome, Pack, Piece, Plan, Replace
from tests.support.file_hosts import FileHost

FILE, COMMON = "/etc/proxy/proxy.cfg", {"group": "proxy", "nonce": "1"}
READER = sealing.new_secret()


class Node(FileHost):
    """A host with recovery's keys. The witness has them too, as root there could."""

    def __init__(self, root, register):
        super().__init__(root, None)
        self.secret = sealing.new_secret()
        self.write(FILE, f"the password of {root.name}")
        (root / "recovery.nk").write_bytes(credentials.new_seed())
        register[f"recovery@{root.name}"] = credentials.public_key(root / "recovery.nk")

    async def does(self, step):
        job = Job(
            step=msgspec.msgpack.encode(step),
            name=step.name,
            group="proxy",
            cluster="shop",
            node=self.root.name,
            nodes=["alpha", "beta"],
            secrets=str(self.root),
            secret=self.secret,
            services={},
            follows=None,
            is_owner=False,
            read=[],
            moving=[],
            own=[],
            addresses=[],
        )
        with self.entered():
            return await steps.carry_out(job)


@pytest.fixture
def nodes(tmp_path):
    register = {}
    made = [Node(tmp_path / name, register) for name in ("alpha", "beta", "witness")]
    for node in made:
        node.write(operators.REGISTER, json.dumps(register))
    return made


async def packed(source, holder, target="beta", common=COMMON):
    key = await holder.does(GiveKey(**common))
    return await source.does(
        Pack(**common, target=target, key=key, files=[FILE], named=[], spared=[])
    )


async def outcome(node, parcel, digest=None):
    fields = {
        "source": "alpha",
        "parcel": parcel,
        "reader": sealing.public_key(READER),
        "content": True,
    }
    step = (
        Plan(**COMMON, **fields) if digest is None else Replace(**COMMON, **fields, digest=digest)
    )
    result = await node.does(step)
    assert b"password" not in result + parcel
    sealed = msgspec.msgpack.decode(result, type=sealing.Signed).content
    return msgspec.msgpack.decode(sealing.unseal(sealed, READER), type=Outcome)


async def test_only_the_plan_that_was_shown_is_carried_out(nodes):
    alpha, beta, _ = nodes
    parcel = await packed(alpha, beta)
    first = await outcome(beta, parcel)
    assert "    +the password of alpha" in first.lines
    beta.write(FILE, "edited meanwhile")
    assert (await outcome(beta, parcel, first.digest)).problems
    assert (beta / FILE).read_text() == "edited meanwhile"
    assert not (await outcome(beta, parcel, (await outcome(beta, parcel)).digest)).problems
    assert (beta / FILE).read_text() == "the password of alpha"


@pytest.mark.parametrize(("target", "refusal"), [("beta", "not signed"), ("witness", "no node")])
async def test_files_are_encrypted_only_for_a_node_of_the_group(nodes, target, refusal):
    alpha, _, witness = nodes
    with pytest.raises(HoldfastError, match=refusal):
        await packed(alpha, witness, target)


async def test_a_parcel_counts_only_unchanged_from_the_source_for_this_command(nodes):
    alpha, beta, witness = nodes
    signed = msgspec.msgpack.decode(await packed(alpha, beta), type=sealing.Signed)
    with pytest.raises(HoldfastError):
        sealing.unseal(signed.content, witness.secret)
    changed = msgspec.msgpack.encode(replace(signed, content=signed.content + b"x"))
    earlier = await packed(alpha, beta, common=COMMON | {"nonce": "0"})
    for parcel in (changed, earlier, await packed(witness, beta)):
        with pytest.raises(HoldfastError, match="not signed by recovery@alpha"):
            await outcome(beta, parcel)


async def test_a_step_needs_a_signature_of_its_digest():
    events, digest = [], hashlib.sha256(b"step").hexdigest()
    node = FileSync(SimpleNamespace(), {}, events.append)
    arguments = {"group": "proxy", "step": "replace", "digest": digest}
    unsigned = CommandRequest(operator="ann", command=COMMAND, arguments=arguments)
    proof = RequestProof(key="U", signer="ann", subject="s", challenge="c", body="", signature="s")
    for content, request, refusal in [
        (b"other", replace(unsigned, proof=proof), "has not arrived"),
        (b"step", replace(unsigned, proof=proof), "does not run the group"),
    ]:
        await node.serve(Piece(digest=digest, offset=0, content=content))
        assert refusal in (await node.serve(request)).reason
    assert not events
