"""One group's way through the phases of its record, order by order."""
