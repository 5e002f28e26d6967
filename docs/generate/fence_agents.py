"""docs/fence-agents.md, from the table of agents."""

from docs.generate.field_table import row
from holdfast.config.agent_table import NO_PROOF_WITH, ROWS, Verdict

_HEAD = """# Fence agents

This page says whether the `off` of each agent of ClusterLabs' `fence-agents` is a
[proof](fencing.md#agents-whose-off-is-no-proof). It is generated from
`shared/holdfast/config/agent_table.py`.

The verdicts are model-labelled. They come from reading how each agent judges a status, in the
versions 4.10, 4.12 (Debian 12), 4.16 (Debian 13) and the sources of June 2026, without
distributions' patches. They were not tried on real devices."""
_SECTIONS = {
    Verdict.PROOF: """## A proof
A guest that is suspended or saved can go on, so Holdfast
[confirms or limits](design/virtual-fencing.md) the `off` of such agents. Several agents take any
unexpected answer for `off`, and `fence_kubevirt` 4.10 does so for any phase but `Running`. The
[routine check](fencing.md#a-device-that-says-off-of-a-live-node) notices that only if it also
happens while the node is well.""",
    Verdict.NO_PROOF: """## No proof
These are used only with `accept_unproven_off = true`.""",
    Verdict.REFUSED: """## Refused
No key makes these usable. The option `missing_as_off` is refused for every agent.""",
}
_TAIL = """## Options that change nothing
Holdfast sends only the actions `off` and `status`, so `method = "cycle"` and the action `diag` are
never used. After a graceful or asynchronous power-off, such as with `earlyexit` or
`skip_os_shutdown`, it still waits for `status` to say `off`."""


def page() -> str:
    """Return the page as Markdown."""
    lines = [_HEAD]
    for verdict, introduction in _SECTIONS.items():
        lines += ["", introduction, "", row("agent", "what it does"), "|---|---|"]
        for names, worth in ROWS.items():
            if worth.verdict is verdict:
                agents = ", ".join(f"`fence_{name}`" for name in names.split())
                lines.append(row(agents, worth.reason))
        if verdict is Verdict.NO_PROOF:
            for (agent, option), reason in NO_PROOF_WITH.items():
                lines.append(row(f"`{agent}` with `{option}`, even if it is 0", reason))
    return "\n".join([*lines, "", _TAIL]) + "\n"
