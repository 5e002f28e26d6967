"""All storage drivers side by side, on the kernels of the lab."""
