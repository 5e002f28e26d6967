"""The pause of a live migration, beside that of libvirt alone."""
