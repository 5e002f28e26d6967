"""Compares a domain's definition with what this node's QEMU and processor offer.

As in `requirements`, the definition may come from another host, and errors may be in any language.
"""

import re
import tempfile
from xml.etree.ElementTree import Element

from holdfast import clock
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import answers
from holdfast.kinds.vm import definition as definitions
from holdfast.kinds.vm.virsh import Domain, failure, virsh
from holdfast.wire.domains import LONGEST_PROCESSOR

REMEMBER_FOR, MOST_REMEMBERED = 600.0, 16
FIRMWARE_CURE = "install it (Debian: ovmf; RHEL: edk2-ovmf)"
_QEMU = re.compile(r"/usr/(?:bin|libexec)/(?:qemu-system-\w+|qemu-kvm|kvm)")
_offers: dict[tuple[str, ...], tuple[float, Element]] = {}


async def qemu_lacks(definition: Element) -> list[str]:
    """The machine type, firmware or TPM that the guest needs, and QEMU does not offer."""
    if (hypervisor := _hypervisor(definition)) is None:
        return []
    found = []
    try:
        offered = await _offered(hypervisor)
    except ActionFailed as error:
        machine = next(one.get("machine") for one in definition.iterfind("os/type"))
        if not machine or machine not in str(error):
            return []
        cure = "upgrade it, or choose a type that `virsh capabilities` lists on every node"
        return [f"this node's QEMU lacks the machine type {machine}: {cure}"]
    chosen_by_libvirt = not definition.findtext("os/loader")
    if definition.find("os[@firmware='efi']") is not None and chosen_by_libvirt:
        firmware = offered.find("os/enum[@name='firmware']")
        if firmware is not None and firmware.find("[value='efi']") is None:
            found.append(f"this node has no UEFI firmware for guests: {FIRMWARE_CURE}")
    if definition.find("devices/tpm/backend[@type='emulator']") is not None:
        backends = offered.find("devices/tpm/enum[@name='backendModel']")
        if backends is not None and backends.find("[value='emulator']") is None:
            found.append("this node cannot emulate a TPM: install swtpm and swtpm-tools")
    if found:
        _offers.pop(hypervisor, None)  # the cure counts at once
    return found


def _hypervisor(definition: Element) -> tuple[str, ...] | None:
    """The options by which virsh chooses the domain's QEMU. None unless that is a distribution's:
    libvirt executes the program that it is asked about."""
    kind, emulator = definition.find("os/type"), definition.findtext("devices/emulator", "")
    if kind is None or not _QEMU.fullmatch(emulator):
        return None
    options = {"virttype": definition.get("type"), "emulator": emulator}
    options |= {key: kind.get(key) for key in ("arch", "machine")}
    return tuple(f"--{key}={value}" for key, value in options.items() if value)


async def _offered(hypervisor: tuple[str, ...]) -> Element:
    """What that QEMU offers. The answer is remembered, since many guests share it."""
    until, answer = _offers.get(hypervisor, (0.0, Element("")))
    if clock.monotonic() >= until:
        options = (one.replace("--emulator=", "--emulatorbin=") for one in hypervisor)
        # Slow while libvirt probes a new QEMU.
        answer = definitions.parse(await virsh("domcapabilities", *options, within=None))
        if len(_offers) >= MOST_REMEMBERED:
            _offers.clear()
        _offers[hypervisor] = clock.monotonic() + REMEMBER_FOR, answer
    return answer


async def processor_in_use(running: Element) -> str:
    """The guest's processor as a `<cpu>` element; "" if it cannot be compared.

    libvirt shows `host-model` as the features that the guest has got, but not the modes that
    pass the host's processor through. Their migration it does not check at all.
    """
    cpu, hypervisor = running.find("cpu"), _hypervisor(running)
    if cpu is None or hypervisor is None:
        return ""
    if cpu.get("mode", "custom") != "custom":
        offered = await _offered(hypervisor)
        cpu = offered.find("cpu/mode[@name='host-model'][model]")
    plain = Element("cpu", mode="custom")
    plain.extend(one for one in ([] if cpu is None else cpu) if one.tag in ("model", "feature"))
    if (
        len(definitions.compact(plain)) > LONGEST_PROCESSOR
    ):  # newer libvirt adds many for nested guests
        plain[:] = [one for one in plain if not one.get("name", "").startswith("vmx-")]
    text = definitions.compact(plain)
    if plain.find("model") is None or len(text) > LONGEST_PROCESSOR:
        return ""
    # A comparison that fails for the guest's own host says nothing about another one.
    return "" if await processor_lacks(running, text) else text


async def processor_lacks(definition: Element, cpu: str) -> list[str]:
    """What this node cannot offer of a `<cpu>` element. Raises ActionFailed."""
    if (hypervisor := _hypervisor(definition)) is None:
        return []
    with tempfile.NamedTemporaryFile(prefix="holdfast-", buffering=0) as file:
        file.write(cpu.encode())
        compare = ("hypervisor-cpu-compare", f"--file={file.name}", *hypervisor)
        if not (said := await failure(*compare)):
            return []
        parts = definitions.parse(cpu)
        names = {parts.findtext("model"), *(one.get("name") for one in parts.iterfind("feature"))}
        if "is incompatible" in said:
            said = await failure(*compare, "--error")  # names the features
        elif names.isdisjoint(said.split()):  # else this libvirt does not know that name
            return []
    missing = said.rpartition(f"{file.name}; ")[2].rpartition(": ")[2][:200]
    return [
        f"this node's processor lacks what the guest has ({missing}): give the domain a "
        "<cpu> model that `virsh domcapabilities` calls usable on every node"
    ]


async def corrupts_migration(domain: Domain) -> str:
    """Explain why a running guest's QEMU could corrupt it in a migration. Raises ActionFailed.

    Before 9.0, QEMU misses writes of an emulated processor to memory whose size is a multiple of
    256 KiB. All sizes that libvirt chooses are such multiples.
    """

    async def query(what: str) -> object:
        question = f'{{"execute":"query-{what}"}}'
        return answers.returned(await domain.do("qemu-monitor-command", question))

    if (await definitions.read(domain)).get("type") != "qemu":
        return ""
    version = await query("version")
    if isinstance(version, dict) and answers.number(version.get("qemu"), "major") >= 9:
        return ""
    if answers.number(await query("memory-size-summary"), "base-memory") % (256 << 10):
        return ""
    return (
        "QEMU before 9.0 can corrupt the memory of an emulated guest in a live migration: "
        'give the domain type="kvm" or upgrade QEMU, and restart the guest'
    )
