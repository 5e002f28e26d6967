"""The monitor's probes, their supervisor, and its file on disk."""
