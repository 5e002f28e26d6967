"""`make suite` on a small repository of its own, and the project's table and Makefile."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites import page, table
from tests.suites.results import Results, Run, revision
from tests.support.mounting import cleared
from tests.system.volumes.tools import need, need_devices

ROOT = Path(__file__).parents[3]
TABLE = """
harmless_skips = ["this kernel"]
[suites.tests]
about = ""
minutes = 1
commands = ["echo first >>ran", "pytest -p tests.suites.progress -p xdist -n ${WORKERS:-0}"]
[suites.shell]
about = ""
minutes = 0.1
commands = ["echo ${WORD:-shell} >>ran; ${THEN:-}"]
[suites.needy]
about = ""
minutes = 1
programs = ["no-such-program"]
commands = ["echo needy >>ran"]
"""
TESTS = """
import os, pytest

@pytest.fixture
def cleaned(name):
    yield
    assert os.environ.get(name) != "unclean"

@pytest.mark.parametrize("name", ["one", "two"])
def test_it(name, cleaned):
    with open("ran", "a") as file:
        print(name, file=file)
    if os.environ.get(name, "unclean") != "unclean":
        pytest.skip(os.environ[name])
"""


def commit():
    git = "git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false"
    script = f"git init -q && git add . && {git} commit -qnm a --allow-empty"
    subprocess.run(["sh", "-c", script], check=True, timeout=60)


@pytest.fixture
def suites(tmp_path, monkeypatch):
    """Runs the runner; gives its exit code, its output, and what its suites ran."""
    need("git")
    monkeypatch.chdir(tmp_path)
    Path("table.toml").write_text(TABLE)
    Path("test_it.py").write_text(TESTS)
    Path(".gitignore").write_text("ran\n.suites\n__pycache__\n")
    commit()
    base = {"PATH": os.environ["PATH"], "PYTHONPATH": ROOT, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*words, **variables):
        Path("ran").write_text("")
        command = [sys.executable, "-m", "tests.suites", "--table", "table.toml", *words]
        env = base | variables | {"TMPDIR": tmp_path.parent}
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=200)
        return done.returncode, done.stdout + done.stderr, Path("ran").read_text().split()

    return run


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_suite_resumes_until_nothing_fails_or_is_skipped(suites, workers):
    code, said, ran = suites("tests", WORKERS=workers, two="unclean")
    assert (code, ran) == (1, ["first", "one", "two"]), said
    (failures,) = Path(".suites").glob("**/failures")
    assert re.match(
        r"=== test_it.py::test_it\[two\]\n.*AssertionError", failures.read_text(), re.DOTALL
    )
    code, said, ran = suites("tests", WORKERS=workers, two="needs fio")
    assert (code, ran) == (1, ["two"]), said
    assert "incomplete, after 1 failed: skipped: needs fio" in said
    assert not failures.exists()
    code, said, ran = suites("tests", WORKERS=workers, two="this kernel has nbd")
    assert (code, ran) == (0, ["two"]), said
    assert "passed, after 1 failed" in said
    assert suites("tests", WORKERS=workers)[::2] == (0, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scope", "repeated"), [("function", []), ("module", ["earlier"]), ("session", ["earlier"])]
)
def test_a_passed_test_is_repeated_only_if_it_shares_a_fixture(suites, scope, repeated):
    earlier = f"""
import pytest

@pytest.fixture(scope="{scope}")
def cluster(): ...

def test_earlier(cluster, tmp_path):
    with open("ran", "a") as file:
        print("earlier", file=file)
"""
    Path("test_it.py").write_text(earlier + TESTS)
    commit()
    assert suites("tests", two="unclean")[::2] == (1, ["first", "earlier", "one", "two"])
    assert suites("tests")[::2] == (0, [*repeated, "two"])


SHARING = """
@pytest.fixture(scope="module")
def cluster(): ...

def test_shared(cluster):
    with open("ran", "a") as file:
        print("shared", file=file)
    assert not os.environ.get("BROKEN")
"""


@pytest.mark.slow
def test_a_test_that_fails_when_it_is_repeated_no_longer_counts_as_passed(suites):
    Path("test_it.py").write_text(TESTS + SHARING)
    commit()
    assert suites("tests", two="unclean")[::2] == (1, ["first", "one", "two", "shared"])
    assert suites("tests", BROKEN="yes")[::2] == (1, ["two", "shared"])
    assert suites("tests")[::2] == (0, ["shared"])


@pytest.mark.slow
def test_an_independent_test_is_not_repeated_although_it_shares_a_fixture(suites):
    Path("test_it.py").write_text(TESTS + SHARING + "pytestmark = pytest.mark.independent")
    commit()
    assert suites("tests", two="unclean")[::2] == (1, ["first", "one", "two", "shared"])
    assert suites("tests")[::2] == (0, ["two"])


@pytest.mark.slow
def test_a_pass_counts_only_for_its_commit_and_settings(suites):
    assert suites("shell", WORD="other")[::2] == (0, ["other"])
    assert "passed" not in suites()[1]
    assert suites("shell")[::2] == (0, ["shell"])
    assert "passed" in suites()[1]
    assert suites("shell", "--force")[::2] == (0, ["shell"])
    Path("test_it.py").write_text("")
    assert "passed" not in suites()[1]
    commit()
    assert suites("shell")[::2] == (0, ["shell"])
    code, said, _ = suites("shell", THEN="touch new")
    assert (code, "the checkout changed" in said) == (1, True)


@pytest.mark.slow
def test_after_a_fix_only_the_failed_test_runs_and_the_page_names_both_commits(suites):
    assert suites("tests", two="unclean")[::2] == (1, ["first", "one", "two"])
    failed = revision()[:8]
    commit()
    code, said, ran = suites("tests", "shell", "--after", failed)
    assert (code, ran) == (1, ["two"]), said
    assert f"has no run of it on {failed}" in said
    suites("--page")
    assert f"| passed, in part on {failed} | {revision()[:8]} |" in page.PAGE.read_text()
    code, said, ran = suites("tests", "--force")
    assert (code, ran, "in part" in said) == (0, ["first", "one", "two"], False)


def test_after_refuses_a_commit_on_which_the_suite_passed(suites):
    assert suites("shell")[::2] == (0, ["shell"])
    passed = revision()[:8]
    commit()
    code, said, ran = suites("shell", "--after", passed)
    assert (code, ran) == (1, []), said
    assert f"it passed on {passed}" in said
    assert suites("shell")[::2] == (0, ["shell"])


def test_after_refuses_a_prefix_of_two_commits(suites):
    for name in ("abc000000000", "abc111111111"):
        Path(".suites", name, "shell", "progress").mkdir(parents=True)
    code, said, ran = suites("shell", "--after", "abc")
    assert (code, ran) == (1, []), said
    assert "abc matches abc000000000 and abc111111111" in said
    code, said, ran = suites("shell", "--after", "abc1")
    assert (code, ran) == (0, ["shell"]), said
    assert "in part on abc11111" in said


def test_make_hands_after_to_the_runner():
    command = ["make", "--dry-run", "suite", "NAME=postgres", "AFTER=1a2b"]
    plan = subprocess.check_output(command, cwd=ROOT, text=True, timeout=60)
    assert re.search(r"tests\.suites +--after 1a2b postgres$", plan, re.M), plan


def test_what_is_lacking_is_named_and_never_passes(suites):
    code, said, ran = suites("needy", "shell")
    assert (code, ran) == (1, ["shell"])
    assert "not run: needs no-such-program" in said
    assert suites("needy", "--force")[::2] == (1, ["needy"])
    assert suites("shell", "typo")[::2] == (2, [])


def test_what_does_not_fit_is_named(suites):
    code, said, ran = suites("tests", "shell", "--within", "100")
    assert (code, ran) == (0, ["shell"])
    assert "NOT RUN, for lack of time: tests" in said


def test_a_mount_that_an_older_run_left_fails_no_later_run(tmp_path):
    need_devices()
    (left := tmp_path / "pytest-of-root/pytest-0/left").mkdir(parents=True)
    (tmp_path / "pytest-of-root/pytest-9").mkdir()
    (test := tmp_path / "test_it.py").write_text("def test_it(tmp_path): pass")
    command = [sys.executable, "-m", "pytest", "-c", ROOT / "pyproject.toml", test]
    with cleared(tmp_path):
        subprocess.run(["mount", "-t", "tmpfs", "left", left], check=True, timeout=60)
        done = subprocess.run(
            command, env={"TMPDIR": tmp_path}, capture_output=True, text=True, timeout=200
        )
    assert done.returncode == 0, done.stdout + done.stderr
    assert not left.exists(), "pytest has not tried to remove the older run's folder"


def test_every_sample_gets_its_turn(tmp_path, monkeypatch):
    monkeypatch.setenv("SUITE_RESULTS", str(tmp_path))
    samples = table.load().select(["samples"])
    names = {one.name for one in samples}
    assert {Results(str(n)).in_turn(samples)[0].name for n in range(100)} == names
    for number in range(len(samples)):
        results = Results(str(number))
        first = results.in_turn(samples)[0]
        results.add(first, Run("passed"))
        names.remove(first.name)


def test_every_documented_target_and_suite_exists():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("tests/*/*.md")]
    text = "\n".join(page.read_text("utf-8") for page in pages)
    targets = {*re.findall(r"`make ([a-z0-9-]+)", text)} - {"test"}  # its recipe runs despite -n
    assert len(targets) > 20
    command = ["make", "--dry-run", *targets]
    plan = subprocess.check_output(command, cwd=ROOT, text=True, timeout=60)
    named = re.findall(r"(?:suite NAME=|suites .*--force )([a-z][a-z-]+)", text + plan)
    assert len(table.load().select(named)) > 20


def test_the_page_keeps_the_last_whole_run_of_each_suite(suites):
    def results():
        suites("--page")
        return dict(re.findall(r"^\| `(\w+)` \|  \| ([^|]+) \|", page.PAGE.read_text(), re.M))

    suites("shell", WORD="another setting")
    Path("uncommitted").touch()
    suites("shell", "needy")
    assert set(results().values()) == {"no run is recorded"}
    commit()
    suites("shell")
    assert results()["shell"] == "passed"
    shutil.rmtree(".suites")
    assert results()["shell"] == "passed"
    assert "suites, 1 passed" in page.PAGE.read_text()
    Path("table.toml").write_text(TABLE.replace("${THEN:-}", "false"))
    commit()
    suites("shell")
    assert results()["shell"] == "failed"
    assert "suites, 0 passed" in page.PAGE.read_text()


def test_the_page_of_the_suites_is_current():
    last = json.loads((ROOT / page.DATA).read_text())
    assert (ROOT / page.PAGE).read_text() == page.render(table.load(), last), "make suite-page"
