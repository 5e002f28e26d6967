"""The `holdfast` command line: operating, installing and trying out a cluster."""
