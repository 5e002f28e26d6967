"""What a host costs while nothing happens, beside Pacemaker: `make bench WHAT=idle`."""
