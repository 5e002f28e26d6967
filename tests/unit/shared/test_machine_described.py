"""What a machine says of itself, so that people can tell it from its copy."""

import socket

import msgspec

from holdfast.local import machine
from holdfast.wire import RecoveryPulse


def test_it_names_host_machine_and_addresses_within_what_a_pulse_takes() -> None:
    said = machine.described()
    assert socket.gethostname() in said
    assert "machine id " in said
    assert "127.0.0.1" not in said, "every machine has that one"
    pulse = RecoveryPulse(node="a", boot="b", now=1.0, term=1, lease_valid=True, machine=said)
    assert msgspec.json.decode(msgspec.json.encode(pulse), type=RecoveryPulse) == pulse
