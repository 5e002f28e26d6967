"""Folders that stand for the file systems of hosts, as a service in a container sees its host's."""

import contextlib
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.local import image


class FileHost:
    """`shop` is the id of the user of that name, who does not exist if it is None."""

    def __init__(self, root: Path, shop: int | None) -> None:
        self.root = root
        users = [f"admin:x:{os.getuid()}:", *([f"shop:x:{shop}:"] if shop else [])]
        self.write("/etc/passwd", "\n".join(users))
        self.write("/etc/group", f"admin:x:{os.getgid()}:")

    def __truediv__(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def write(self, path: str, content: str) -> None:
        (self / path).parent.mkdir(parents=True, exist_ok=True)
        (self / path).write_text(content)

    def link(self, path: str, target: str) -> None:
        (self / path).parent.mkdir(parents=True, exist_ok=True)
        (self / path).unlink(missing_ok=True)
        (self / path).symlink_to(target)

    def entered(self) -> contextlib.AbstractContextManager[object]:
        return mock.patch.object(image, "host_root", self.root.__str__)

    def files(self) -> dict[str, object]:
        """Return the mode, and the content or link, of everything outside /var."""
        return {
            str(path.relative_to(self.root)): (
                path.lstat().st_mode,
                path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes(),
            )
            for path in self.root.rglob("*")
            if path.relative_to(self.root).parts[0] != "var" and path.name != "passwd"
        }


def key_pair(days: int, passphrase: bytes = b"") -> tuple[str, str]:
    """Return a new certificate and its private key, in PEM."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=shop.example.org")
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), x509.random_serial_number(), now, now + timedelta(days)
    )
    pem, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    encryption = (
        serialization.BestAvailableEncryption(passphrase)
        if passphrase
        else serialization.NoEncryption()
    )
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(pem)
    return certificate.decode(), key.private_bytes(pem, form, encryption).decode()
