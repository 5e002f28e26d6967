"""TLS contexts for servers outside the cluster, and the name in a peer's certificate."""

import ssl
from typing import Any

lazy from urllib3.util import ssl_


def verifying(*, cafile: str | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """A client's context that trusts the given authorities, else the system's, as curl does.

    The result is the same on every version of Python. Blocks. Raises OSError.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    # Python demands extensions that Proxmox's authority and `openssl req -x509` leave out.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the file may hold no root
    return context


def relax_urllib3() -> None:
    """Make libraries that send with urllib3 accept the same authorities, in this whole process.

    urllib3 follows Python, and neither Apprise nor the OTLP exporters take a context.
    """
    vars(ssl_)["VERIFY_X509_STRICT"] = 0


def common_name(tls: ssl.SSLObject) -> str:
    """Of the other side's certificate; empty if there is none."""
    subject: Any = (tls.getpeercert() or {}).get("subject", ())
    names = (value for part in subject for key, value in part if key == "commonName")
    return str(next(names, ""))
