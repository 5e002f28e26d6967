"""Numbered rows for PostgreSQL, and which of them it has acknowledged."""

import itertools

from tests.benchmarks.failover.contestants.postgres_client import Client


class LostWrites(Exception):
    """The database lacks what it has acknowledged."""


class Writes:
    """Of all clients, in any thread. No number is tried twice, so a lost row stays lost."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._acknowledged: list[int] = []

    def commit(self, client: Client) -> str | None:
        """One more row; which server committed it. None: none said so."""
        number = next(self._numbers)
        try:
            server = client.ask(
                f"insert into answered values ({number}) returning pg_postmaster_start_time()"
            )
        except OSError:
            return None
        self._acknowledged.append(number)
        return server

    def verify(self, client: Client) -> None:
        """Raises LostWrites, OSError."""
        promised = set(self._acknowledged)
        found = client.ask("select string_agg(round::text, ' ') from answered")
        if lost := promised - set(map(int, found.split())):
            raise LostWrites(
                f"{len(lost)} of {len(promised)} acknowledged rows are missing, "
                f"the first is number {min(lost)}"
            )
