"""Reads a view as an export does: only where its block status shows data."""

from holdfast.local.nbd_client import STATUS_SPAN


def data_of(client):
    """Offset and bytes of each extent that is no hole."""
    found, offset = {}, 0
    while offset < client.size:
        for length, zero in client.extents(offset, min(STATUS_SPAN, client.size - offset)):
            if not zero:
                found[offset] = client.read(offset, length)
            offset += length
    return found
