"""Reduces a domain's definition to the settings that its nodes should have alike. Pure."""

import copy
import hashlib
from collections import defaultdict
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from holdfast.wire.comparisons import OF_DOMAIN

# libvirt adds these by itself, depending on its version and on the host.
_ADDED = (
    "metadata",
    "resource",
    "seclabel[@type='dynamic']",
    "os/firmware",
    "os[@firmware]/loader",
    "os[@firmware]/nvram",
    "features/smm",
    "devices/controller",
    "devices/audio[@type='none']",
    "devices/input[@bus='ps2']",
    "devices/watchdog[@model='itco']",
    "devices/*/address",
    "devices/*/alias",
    "devices/tpm/backend/profile",
)
_ADDED_ATTRIBUTES = {
    "os": ("firmware",),
    "os/loader": ("format",),
    "os/nvram": ("format", "templateFormat"),
    "cpu": ("check", "migratable"),
    "devices/graphics[@autoport='yes']": ("port", "tlsPort"),
}
# libvirt chooses these unless the operator does, so a difference may have been there all along.
_CHOSEN = {
    "the UUID": ("uuid", ""),
    "the generation id": ("genid", ""),
    "the emulator": ("devices/emulator", ""),
    "the machine type": ("os/type", "machine"),
    "the MAC addresses": ("devices/interface/mac", "address"),
}


def settings(definition: Element) -> dict[str, str]:
    """A digest by a phrase such as `<disk> vda of the domain erp`.

    A password can be guessed from its digest: never put one into an event or a log.
    """
    domain, found = copy.deepcopy(definition), defaultdict[str, list[str]](list)
    for path in _ADDED:
        above, _, last = path.rpartition("/")
        for parent in domain.findall(above) if above else [domain]:
            for one in parent.findall(last):
                parent.remove(one)
    for path, keys in _ADDED_ATTRIBUTES.items():
        for one in domain.iterfind(path):
            one.attrib = {key: value for key, value in one.items() if key not in keys}
    for what, (path, key) in _CHOSEN.items():
        for one in domain.iterfind(path):
            found[what].append(one.attrib.pop(key, "") if key else one.text or "")
            one.text = one.text if key else None
    found["<domain>"].append(domain.get("type", ""))
    for one in [*(one for one in domain if one.tag != "devices"), *domain.iterfind("devices/*")]:
        target = next((t.get("dev", "") for t in one.iterfind("target") if one.tag == "disk"), "")
        text = ElementTree.canonicalize(ElementTree.tostring(one, "unicode"), strip_text=True)
        found[f"<{one.tag.rpartition('}')[2]}> {target}".rstrip()].append(text)
    name = definition.findtext("name", "")
    return {
        what + OF_DOMAIN + name: hashlib.sha256(repr(texts).encode()).hexdigest()[:12]
        for what, texts in found.items()
    }
