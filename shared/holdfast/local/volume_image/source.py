"""An image whose data comes from views on this machine."""

from collections.abc import Iterator, Mapping

from holdfast.local.nbd_client import NbdClient, data_extents
from holdfast.local.volume_image.image import Extent, Image, Manifest, Piece, aligned, split


class ViewUnreadable(Exception):
    """A view has broken or gone. No OSError, which is what the image's destination raises."""


class Source:
    """Reads the views once. Other threads may look at `done` and `total`, and may `close`."""

    def __init__(self, manifest: Manifest, addresses: Mapping[str, tuple[str, str]]) -> None:
        """`addresses`: the socket and the export's name of each volume's view."""
        self.manifest, self._addresses = manifest, addresses
        self._clients: dict[str, NbdClient] = {}
        self._closed = False
        self.extents: dict[str, list[Extent]] = {}
        self.done = self.total = 0

    def open(self) -> Image:
        """Connect, and find the holes. Raises ViewUnreadable, and so do the pieces."""
        volume = ""
        try:
            for volume, address in self._addresses.items():  # a view without a client would end
                self._clients[volume] = NbdClient(*address)
            for volume, client in self._clients.items():
                self.extents[volume] = aligned(data_extents(client, 0, client.size), client.size)
        except OSError as error:
            raise _unreadable(volume, error) from error
        self.total = sum(length for extents in self.extents.values() for _, length in extents)
        return Image(self.manifest, self._pieces())

    def close(self) -> None:
        """Disconnect. Reading fails from now on."""
        self._closed = True
        for client in list(self._clients.values()):
            client.close()

    def _pieces(self) -> Iterator[Piece]:
        for volume in self.manifest.volumes:
            for offset, length in split(self.extents[volume.name]):
                try:
                    if self._closed:
                        raise ConnectionAbortedError("it was cancelled")
                    data = bytes(self._clients[volume.name].read(offset, length))
                except OSError as error:
                    raise _unreadable(volume.name, error) from error
                self.done += length
                yield Piece(volume.name, offset, data)


def _unreadable(volume: str, error: OSError) -> ViewUnreadable:
    return ViewUnreadable(f"the view of volume {volume} cannot be read: {error.strerror or error}")
