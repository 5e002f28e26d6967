"""`holdfast unprotect`: returning a service, with its data, to the host that keeps it."""
