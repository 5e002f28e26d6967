"""What the reports of disks, management boards and the kernel mean. Pure.

The monitor's probes and `holdfast health explain` share these parsers.
"""
