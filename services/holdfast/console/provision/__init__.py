"""The files that a cluster needs: keys, certificates, the bus's configuration, backups."""
