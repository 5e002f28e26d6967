"""Places groups on nodes, for the leader and for all that predict it. Pure.

`Layout` holds the rules of the cluster file: affinity and capacity. `place` searches for nodes for
several groups at once, so that none takes a node that leaves another without one. The callers say
which nodes are able: the leader from pulses, and `config check` from the file.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import groupby

from holdfast.config.model import ClusterFile

TRIALS = 4000
"""How often one call of `place` may try a group on a node while it rearranges groups."""

Options = Mapping[str, Mapping[str, tuple[bool, ...]]]
"""The groups to place, by priority. Each has its able nodes by preference, with their drawbacks."""


class Layout:
    """Where groups are, and what that means for a further group."""

    def __init__(self, cluster: ClusterFile, places: Mapping[str, Sequence[str]]) -> None:
        """`places` has the nodes that each group occupies; it is heading for the last of them."""
        self.cluster = cluster
        self._has_guests = any(node.machine for node in cluster.nodes.values())
        self.heading = {group: nodes[-1] for group, nodes in places.items() if nodes}
        self.on: dict[str, list[str]] = {node: [] for node in cluster.nodes}
        for group, nodes in places.items():
            for node in dict.fromkeys(nodes):
                self.on.setdefault(node, []).append(group)

    def reason(self, group: str, node: str) -> str:
        """Return why a strict rule keeps the group off the node; empty if none does."""
        forbidden = self.forbids(group, node)
        return forbidden[0] if forbidden else ""

    def forbids(self, group: str, node: str) -> tuple[str, Collection[str]] | None:
        """Return why a strict rule keeps the group off the node, and the groups that cause it."""
        groups = self.cluster.groups
        others = [other for other in self.on[node] if other != group]
        for other in others:
            if self.apart(group, other):
                return f"it must run apart from {other}, which is there", [other]
        for other in groups[group].together_with:
            if (heading := self.heading.get(other, node)) != node:
                return f"it stays together with {other}, which is on {heading}", [other]
        capacity, load = self.cluster.nodes[node].capacity, groups[group].load
        if capacity is not None and (left := self.free(capacity, others)) < load:
            text = f"of its capacity of {capacity:g} only {left:g} is free, and it takes {load:g}"
            return text, [other for other in others if groups[other].load]
        return None

    def misgivings(self, group: str, node: str) -> list[str]:
        """Return the group's preferences that the node would not fulfil."""
        policy, nodes = self.cluster.groups[group], self.cluster.nodes
        found = [
            f"it prefers to run apart from {other}, which is there"
            for other in policy.prefer_apart_from
            if other in self.on[node]
        ]
        machine = nodes[node].machine or node
        found += [
            f"it prefers another machine than {other}, which is also on {machine}"
            for neighbour in (nodes if self._has_guests else ())
            if neighbour != node and (nodes[neighbour].machine or neighbour) == machine
            for other in self.on[neighbour]
            if other in policy.prefer_apart_from or self.apart(group, other)
        ]
        return found + [
            f"it prefers to run with {other}, which is on {heading}"
            for other in policy.prefer_together_with
            if (heading := self.heading.get(other, node)) != node
        ]

    def apart(self, group: str, other: str) -> bool:
        """Return whether either of the two groups refuses to share a node with the other."""
        groups = self.cluster.groups
        return other in groups[group].apart_from or group in groups[other].apart_from

    def free(self, capacity: float, groups: Collection[str]) -> float:
        """Return what the groups leave of a capacity, rounded so that 0.1 and 0.2 fit into 0.3."""
        used = sum(self.cluster.groups[group].load for group in groups)
        return round(capacity - used, 9) or 0.0  # never -0


def place(
    cluster: ClusterFile,
    places: Mapping[str, Sequence[str]],
    options: Options,
    new: Collection[str],
) -> dict[str, str]:
    """Return a node for each group of `options` that gets one. The other groups stay in `places`.

    A group gets a node if it can run together with all those before it that have got one, which
    are rearranged if necessary. Of the possible arrangements, the earlier group has the better
    node. A group of `options` also keeps its `places` occupied, since it has yet to leave them.
    The `new` groups have never run, and come after the others.
    """
    return dict(_solved(_Search(cluster, places, options, sorted(new))))


@lru_cache(maxsize=64)
def _solved(search: _Search) -> Mapping[str, str]:
    """Remember the answers: the leader asks the same at every tick for as long as a group waits."""
    return search.run()


def entangled(cluster: ClusterFile) -> set[str]:
    """Return the groups whose node can matter to another group, or depend on one."""
    total = sum(group.load for group in cluster.groups.values())
    tight = {
        name
        for name, node in cluster.nodes.items()
        if node.capacity is not None and node.capacity < total
    }
    found = set[str]()
    for name, group in cluster.groups.items():
        related = [*group.requires, *group.together_with, *group.apart_from]
        related += [*group.prefer_together_with, *group.prefer_apart_from]
        if related or (group.load and tight.intersection(group.nodes)):
            found.update([name], related)
    return found


def _ordered(groups: Collection[str], before: Callable[[str], Sequence[str]]) -> list[str]:
    """Return the groups in their order, but each preceded by those that `before` names for it."""
    seen, ordered = set[str](), list[str]()

    def visit(names: Iterable[str]) -> None:
        for name in names:
            if name in groups and name not in seen:
                seen.add(name)
                visit(before(name))
                ordered.append(name)

    visit(groups)
    return ordered


class _Search:
    """A depth-first search that goes straight back to the groups that caused a dead end."""

    def __init__(
        self,
        cluster: ClusterFile,
        places: Mapping[str, Sequence[str]],
        options: Options,
        new: Sequence[str],
    ) -> None:
        self._cluster, self._places, self._options, self._new = cluster, places, options, new
        self._question = repr((id(cluster), places, options, new))
        self._left, self._limit = TRIALS, 0
        """The trials that are left in all, and for the present group."""
        self._unbound = set[str]()
        """The groups that cannot join a follower which had to be placed before them."""

    def __hash__(self) -> int:
        return hash(self._question)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Search) and self._question == other._question

    def run(self) -> Mapping[str, str]:
        """Add the groups one by one, and return the nodes of those that could be added."""
        self._reset({})
        leaders_first = _ordered(sorted(self._options, key=self._new.__contains__), self._before)
        # A group may require its own follower. The second pass lets `requires` win in that circle.
        for group in _ordered(leaders_first, self._missing):
            if not self.placed.keys() >= {*self._missing(group)}:
                continue
            if not self._add(group) and any(self._followers(group)):
                self._unbound.add(group)
                self._add(group)
        return self.placed

    def _missing(self, group: str) -> list[str]:
        """Return the groups that run nowhere, and that must start before this one can."""
        required = [] if self._places.get(group) else self._cluster.groups[group].requires
        return [other for other in required if not self._places.get(other)]

    def _before(self, group: str) -> list[str]:
        """Return the groups to place before this one. One that is down waits for no new leader."""
        leaders = self._cluster.groups[group].together_with
        if group not in self._new and not self._places.get(group):
            leaders = [other for other in leaders if other not in self._new]
        return [*self._missing(group), *leaders]

    def _add(self, group: str) -> bool:
        self._limit = len(self._options[group])
        culprits = self._solve([group])
        if culprits and not culprits.isdisjoint(self.placed) and self._left > 1:
            before = self.placed
            # A hopeless group may use only half of the trials that are left.
            self._limit = self._left // 2
            self._left -= self._limit
            self._reset({})
            if self._solve([*before, group]) is not None:
                self._reset(before)
            self._left += self._limit
        return group in self.placed

    def _solve(self, groups: Sequence[str]) -> set[str] | None:
        """Place all the groups and return None, or none and return the groups that prevent it."""
        if not groups:
            return None
        group, culprits = groups[0], set[str]()
        for node in self._ranked(group):
            if not self._limit:
                return set()
            self._limit -= 1
            blockers = self._blockers(group, node)
            if blockers is None:
                self._put(group, node)
                blockers = self._solve(groups[1:])
                if blockers is None:
                    return None
                self._take(group, node)
                if group not in blockers:
                    return blockers
            culprits |= blockers - {group}
        return culprits

    def _ranked(self, group: str) -> Iterator[str]:
        """Yield the nodes by their drawbacks; among equal ones, those with misgivings last."""
        ranks = self._options[group]
        for _, nodes in groupby(sorted(ranks, key=ranks.__getitem__), key=ranks.__getitem__):
            last = []
            for node in nodes:
                if self.layout.misgivings(group, node):
                    last.append(node)
                else:
                    yield node
            yield from last

    def _blockers(self, group: str, node: str) -> set[str] | None:
        if forbidden := self.layout.forbids(group, node):
            return set(forbidden[1])
        followers = () if group in self._unbound else self._followers(group)
        return next(({other} for other in followers if self.placed[other] != node), None)

    def _followers(self, group: str) -> Iterator[str]:
        groups = self._cluster.groups
        return (other for other in self.placed if group in groups[other].together_with)

    def _reset(self, placed: Mapping[str, str]) -> None:
        self.placed: dict[str, str] = {}
        self.layout = Layout(self._cluster, self._places)
        for group in self._options:
            self.layout.heading.pop(group, None)
        for group, node in placed.items():
            self._put(group, node)

    def _put(self, group: str, node: str) -> None:
        self.placed[group] = self.layout.heading[group] = node
        if node not in self._places.get(group, ()):
            self.layout.on[node].append(group)

    def _take(self, group: str, node: str) -> None:
        del self.placed[group], self.layout.heading[group]
        if node not in self._places.get(group, ()):
            self.layout.on[node].pop()
