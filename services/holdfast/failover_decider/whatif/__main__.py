"""Answers a question about the snapshots on standard input; prints one JSON report.

Exit code 0: answered; 2: not, and the report is the error.
"""

import sys

import msgspec

from holdfast.config.load import load
from holdfast.errors import HoldfastError
from holdfast.failover_decider.inputs.codec import unpack
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.wire import SnapshotReply

MAX_INPUT = 16 * 1024 * 1024


def main() -> int:
    """Argument: the question."""
    raw = sys.stdin.buffer.read(MAX_INPUT)
    text = " ".join(sys.argv[1:])
    kind, _, file = text.partition(" ")
    try:
        replies = msgspec.json.decode(raw, type=list[SnapshotReply])
        new = load(file, new=True) if kind == "config" and file else None
        prediction = predict(text, {reply.place: unpack(reply) for reply in replies}, new)
    except HoldfastError as error:
        output = {"error": error.problem, "place": error.place, "cure": error.cure}
        sys.stdout.write(msgspec.json.encode(output).decode() + "\n")
        return 2
    sys.stdout.write(msgspec.json.encode(prediction).decode() + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
