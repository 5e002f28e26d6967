"""`[web]` of the cluster file."""

from holdfast.sections import Port, Section


class Web(Section, frozen=True, kw_only=True):
    """`[web]`: where the page is served."""

    port: Port = 8470


MEANINGS: dict[str, dict[str, str]] = {"Web": {"port": ""}}
