"""`python -m docs.generate`, or `make generate`: rewrite every generated page."""

from pathlib import Path

from docs.generate import (
    causes,
    commands,
    configuration,
    doctor,
    events,
    fence_agents,
    metrics,
    probes,
    rules,
)

DOCS = Path(__file__).parents[1]

events.write(DOCS)
configuration.write(DOCS)
(DOCS / "commands.md").write_text(commands.page(), encoding="utf-8")
(DOCS / "probes.md").write_text(probes.page(), encoding="utf-8")
(DOCS / "metrics.md").write_text(metrics.page(), encoding="utf-8")
(DOCS / "causes.md").write_text(causes.page(), encoding="utf-8")
(DOCS / "fence-agents.md").write_text(fence_agents.page(), encoding="utf-8")
checks = DOCS / "doctor.md"
checks.write_text(doctor.with_table(checks.read_text("utf-8")), encoding="utf-8")
(DOCS / "rules.md").write_text(rules.page(), encoding="utf-8")
