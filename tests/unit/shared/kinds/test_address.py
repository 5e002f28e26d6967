"""The pure parts of an address: frames, and the order on an interface."""

from ipaddress import ip_interface

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.kinds.address.maintainer import in_front
from holdfast.kinds.address.neighbours import advertisement, advertiser, question
from holdfast.kinds.address.network import Assigned

macs = st.binary(min_size=6, max_size=6)


@given(st.ip_addresses(v=6), macs, macs, st.binary(max_size=100))
def test_only_another_machines_advertisement_names_it(address, own, other, noise):
    asked = question(own, address, None)
    frame = asked[:54] + advertisement(other, address)
    assert advertiser(frame, address, own) == (None if other == own else other)
    assert advertiser(asked, address, other) is None
    assert advertiser(noise[:77], address, own) is None


@pytest.mark.parametrize(
    ("order", "expected"),
    [
        ("10.0.0.1/24 *10.0.0.10/32", False),
        ("*10.0.0.10/32 10.0.0.1/24", True),
        ("169.254.0.1/16 *10.0.0.10/32 192.0.2.1/24", True),
        ("192.0.2.1/24 *10.0.0.10/24 198.51.100.1/24", False),
        ("192.0.2.1/24 *10.0.0.10/24 10.0.0.1/24", True),
        ("*10.0.0.10/24 *10.0.0.11/24", False),
    ],
)
def test_whether_the_service_address_would_be_the_source(order, expected):
    held = [Assigned(1, ip_interface(one.lstrip("*")), marked="*" in one) for one in order.split()]
    assert in_front(next(one for one in held if one.marked), held) == expected
