"""Recognises a cloud by the machine's DMI data. No metadata service is asked."""

from pathlib import Path

SYS = Path("/sys/class")
AWS, HETZNER = "AWS", "Hetzner Cloud"
_SIGNS = (
    ("sys_vendor", "Amazon EC2", AWS),
    ("bios_version", ".amazon", AWS),  # instances of the older types, under Xen
    ("sys_vendor", "Hetzner", HETZNER),
    ("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77", "Azure"),
    ("product_name", "Google Compute Engine", "Google Cloud"),
    ("chassis_asset_tag", "OracleCloud.com", "Oracle Cloud"),
    ("product_name", "Alibaba Cloud ECS", "Alibaba Cloud"),
    ("product_name", "OpenStack Nova", "OpenStack"),
    ("product_name", "OpenStack Compute", "OpenStack"),
    ("sys_vendor", "DigitalOcean", "DigitalOcean"),
    ("sys_vendor", "Scaleway", "Scaleway"),
    ("sys_vendor", "UpCloud", "UpCloud"),
)
_ID_FIELDS = {AWS: "board_asset_tag", HETZNER: "product_serial"}


def name() -> str:
    """Return the cloud that this machine runs in, or "" if none is recognised."""
    return next((cloud for field, sign, cloud in _SIGNS if _dmi(field).endswith(sign)), "")


def machine_id(cloud: str) -> str:
    """Return this machine's id in the API of that cloud, or "" if the DMI data has none."""
    return _dmi(_ID_FIELDS[cloud]) if name() == cloud else ""


def is_card(interface: str) -> bool:
    """Return whether the interface is the machine's own card, and no bridge, tunnel or veth."""
    return (SYS / "net" / interface / "device").exists()


def _dmi(field: str) -> str:
    try:
        return (SYS / "dmi/id" / field).read_text("ascii", errors="replace").strip()
    except OSError:
        return ""
