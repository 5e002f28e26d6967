"""The bundled Python is built against old headers, so it lacks some names that mypy knows.

The fresh machine of .ci/run has that same build.
"""

import importlib
import re

from tests.support.documents import ROOT

MODULES = "errno fcntl mmap os resource select signal socket termios time"
_USE = re.compile(rf"(?<![\w.])({MODULES.replace(' ', '|')})\.([A-Z]\w*|\w+(?=\())")


def test_the_interpreter_has_every_system_call_and_constant_that_the_source_names():
    missing = set()
    for path in [*ROOT.glob("services/**/*.py"), *ROOT.glob("shared/**/*.py")]:
        source = path.read_text("utf-8")
        for module, name in set(_USE.findall(source)):
            imported = f"import {module}\n" in source
            if imported and not hasattr(importlib.import_module(module), name):
                missing.add(f"{path.relative_to(ROOT)}: {module}.{name}")
    assert missing == set()
