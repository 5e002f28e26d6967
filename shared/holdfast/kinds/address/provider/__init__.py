"""The commands for `routed_by` that Holdfast ships. Each run is a process of its own."""
