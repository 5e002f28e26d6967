"""The service's pure rules: epochs, the volume record, signals, pulses, DRBD's state."""
