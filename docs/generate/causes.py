"""Writes docs/causes.md from the table of causes."""

from docs.generate.field_table import row
from holdfast.diagnosis import Cause, Condition, Response

_HEAD = """# Causes

Before Holdfast restarts or moves anything, it names the cause in a
[`cause_diagnosed`](events.md#cause_diagnosed) event. The cause is the first row whose conditions
all hold for the [signals](probes.md) of the host and of the group on it. This page is generated
from `shared/holdfast/diagnosis.py`.
"""
_RESPONSES = {
    Response.FAIL_OVER: "The groups start on other hosts, once the host is proven off or has "
    "stopped them.",
    Response.SWITCH_OVER: "The groups move cleanly to a sound host, one at a time. A resource that "
    "fails meanwhile is restarted as usual. A guest whose QEMU or disk has failed is restarted "
    "only if no move has begun after 15 s, and a resource on a failed volume after 30 s.",
    Response.RESTART: "Recovery restarts the resource. When its attempts are used up, the group "
    "moves.",
    Response.RESET: "As `restart`, without waiting for the guest to shut down.",
    Response.MOVE_IF_LASTING: "If checks fail for `neighbour_move_after`, the group moves to a "
    "calmer host. If there is none, the resource is restarted 10 s later.",
    Response.REPORT: "Nothing is restarted or moved, unless checks fail for `slow_restart_after`: "
    "[then](health.md#a-resource-that-is-slow) the response becomes `restart`.",
}
_TAIL = """
`report_only` under [`[monitor]`](configuration.md) turns the response of the causes that it lists
into `report`, without a limit in time. Only [maintenance](policies.md) suspends `fail_over`.
"""


def _condition(one: Condition) -> str:
    probes = " or ".join(f"`{getattr(probe, 'pattern', probe)}`" for probe in one.probes)
    return f"{probes or f'a probe of the layer {one.layer}'} is {' or '.join(one.states)}"


def _conditions(cause: Cause) -> str:
    if not cause.conditions:
        return "the cause of a move also holds on each host that the group could move to"
    slow = ["every failed check has timed out"] if cause.slowness_only else []
    return "; ".join([*map(_condition, cause.conditions), *slow])


def page() -> str:
    """The page as Markdown."""
    causes = [row(f"`{c}`", c.sentence, _conditions(c), f"`{c.response}`") for c in Cause]
    responses = [row(f"`{one}`", _RESPONSES[one]) for one in Response]
    return "\n".join(
        [
            *(_HEAD, row("cause", "meaning", "conditions", "response"), "|---|---|---|---|"),
            *(*causes, "", row("response", "meaning"), "|---|---|", *responses, _TAIL),
        ]
    )
