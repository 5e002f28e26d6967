"""Finding a service that runs on this host, and making it a group without a restart."""
