"""A virtual machine of libvirt and QEMU."""
