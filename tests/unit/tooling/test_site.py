"""The settings and hooks of `make docs`, on a repository of two pages."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.documents import ROOT

NAV = "nav: [README.md, shared/holdfast/kinds/new/README.md]\n"
KIND = "# A kind\n## Step 0.1: `[a.<b>]`\n[source](kind.py)\n"


def build(root: Path, readme: str) -> subprocess.CompletedProcess[str]:
    shutil.copytree(ROOT / "docs/generate/site", root / "docs/generate/site")
    settings = (ROOT / "mkdocs.yml").read_text().partition("nav:")[0]
    (root / "mkdocs.yml").write_text(re.sub(r"watch: .*", "", settings) + NAV)
    (root / "README.md").write_text(readme)
    kind = root / "shared/holdfast/kinds/new"
    kind.mkdir(parents=True)
    (kind / "README.md").write_text(KIND)
    (kind / "kind.py").write_text("pass\n")
    command = [sys.executable, "-m", "mkdocs", "build"]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=120)


def test_pages_read_as_on_github_and_load_nothing_from_other_hosts(tmp_path: Path) -> None:
    link = "[it](shared/holdfast/kinds/new/README.md#step-01-ab)"
    done = build(tmp_path, f"# Home\nSteps:\n1. {link}\n   ```sh\n   a <b> && c\n   ```\n")
    assert done.returncode == 0, done.stderr
    home = (tmp_path / "site/index.html").read_text()
    assert '<li><a href="shared/holdfast/kinds/new/index.html#step-01-ab">it</a>' in home
    assert '<code class="language-sh">a &lt;b&gt; &amp;&amp; c\n</code>' in home
    assert not re.search(r'<(script|link|img)[^>]*="(https?:)?//', home)
    assert (tmp_path / "site/shared/holdfast/kinds/new/kind.py.txt").read_text() == "pass\n"


def test_broken_links_and_pages_outside_the_navigation_fail_the_build(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/forgotten.md").write_text("# Forgotten\n")
    done = build(tmp_path, "# Home\n[a](docs/gone.md) [b](#nowhere) [c](shared/holdfast)\n")
    assert done.returncode != 0
    assert "4 warnings" in done.stdout + done.stderr
    for fault in ("docs/forgotten.md", "docs/gone.md", "#nowhere", "'shared/holdfast'"):
        assert fault in done.stderr
