"""Raises this process's limit on open files, which is 1024 under systemd."""

from resource import RLIMIT_NOFILE, getrlimit, setrlimit

BASE = 768
"""Descriptors that a service needs apart from those for resources."""


def allow_descriptors(count: int) -> None:
    """Allow this many descriptors for resources, as far as the hard limit permits.

    Programs inherit the limit, so it is raised no further than that.
    """
    soft, hard = getrlimit(RLIMIT_NOFILE)
    setrlimit(RLIMIT_NOFILE, (max(soft, min(BASE + count, hard)), hard))
