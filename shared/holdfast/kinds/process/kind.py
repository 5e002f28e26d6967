"""A process needs the same of a node as commands do."""

from holdfast.kinds.command.kind import missing

__all__ = ["missing"]
