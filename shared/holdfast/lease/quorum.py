"""Names of leases, who votes on them, and the size of a majority."""

from collections.abc import Collection, Iterable

LEADER_LEASE = "decider"
"""The lease of the decider that leads."""


def node_lease(node: str) -> str:
    """The lease without which a node may run nothing."""
    return f"node/{node}"


def majority(voters: int) -> int:
    """The smallest number of voters such that any two sets of that size share one."""
    return voters // 2 + 1


def electorate(*voters: Iterable[str]) -> str:
    """The voters as requests name them: majorities of two electorates may share no voter.

    While the list changes there are two, the old one first: `a,b,c>a,b,d`.
    """
    return ">".join(",".join(sorted(names)) for names in voters)


def lists(electorate: str) -> list[str]:
    """Each list of an electorate, as an electorate of its own."""
    return electorate.split(">")


def members(electorate: str) -> list[str]:
    """Every voter that it names, once."""
    return list(dict.fromkeys(name for one in lists(electorate) for name in one.split(",")))


def covers(electorate: str, other: str) -> bool:
    """Whether it needs every majority that the other one needs."""
    return set(lists(electorate)) >= set(lists(other))


def carries(electorate: str, voters: Collection[str]) -> bool:
    """Whether these voters are a majority of each of its lists."""
    return all(
        sum(name in voters for name in names) >= majority(len(names))
        for names in map(members, lists(electorate))
    )
