"""The console knows which keys of the cluster file the previous release can read."""

import tomllib

from holdfast.console.config import versions
from tests.released import PREVIOUS, keys
from tests.support.new_keys import with_keys

READ = """
from holdfast.applied.cluster_file import one_line
from holdfast.config.load import understood
from holdfast.errors import HoldfastError

try:
    understood({text!r}, "configuration 2")
except HoldfastError as error:
    print(one_line(error))
"""


def test_the_list_is_what_the_released_model_says():
    assert versions.RELEASED_KEYS.read_text() == keys.table(), "python -m tests.released.keys"


def test_every_released_key_is_still_there():
    released = tomllib.loads(versions.RELEASED_KEYS.read_text())["keys"]
    assert set(released.split()) <= keys.model_keys()


def test_the_previous_release_is_told_to_upgrade_for_a_key_that_it_cannot_read():
    problem = keys.run_at(PREVIOUS, READ.format(text=with_keys() + b"invented = 1"))
    (refusal,) = versions.refusals(["monitor.invented"], {"beta": [problem]}, ["beta"])
    assert "`holdfast upgrade`" in refusal
    assert not list(versions.refusals(["monitor.another"], {"beta": [problem]}, ["beta"]))
