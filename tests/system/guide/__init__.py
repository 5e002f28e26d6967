"""The guide, light witnesses and upgrades on Debian containers."""
