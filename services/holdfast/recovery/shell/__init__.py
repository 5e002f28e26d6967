"""The parts of recovery that use the bus, the disk, the clock or the machine."""
