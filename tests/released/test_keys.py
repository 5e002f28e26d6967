"""The console knows which keys of the cluster file each released version can read."""

import json
import tomllib

import pytest

from holdfast.console.config import versions
from tests.released import keys
from tests.support.new_keys import FIRST_KNOWN, with_keys
from tests.system.year.builds import RELEASED

READ = """
import json
from holdfast.applied.cluster_file import one_line
from holdfast.config.load import understood
from holdfast.errors import HoldfastError

for text in {texts!r}:
    try:
        understood(text, "configuration 2")
        print("[]")
    except HoldfastError as error:
        print(json.dumps([one_line(error)]))
"""


def test_the_table_is_what_the_released_models_say():
    assert versions.RELEASED_KEYS.read_text() == keys.table(), "python -m tests.released.keys"


def test_every_released_key_is_still_there():
    released = " ".join(tomllib.loads(versions.RELEASED_KEYS.read_text()).values())
    assert set(released.split()) <= keys.model_keys()


@pytest.mark.parametrize("version", ["0.5.0", "0.8.4", "1.0.0"])
def test_a_released_version_is_told_to_upgrade_for_just_the_keys_that_it_cannot_read(version):
    texts = [with_keys(word) for word in FIRST_KNOWN]
    answers = keys.run_at(RELEASED[version], READ.format(texts=texts)).splitlines()
    for word, text, answer in zip(FIRST_KNOWN, texts, answers, strict=True):
        problems, needed = json.loads(answer), FIRST_KNOWN[word]
        assert bool(problems) == (needed > version), word
        new = versions.first_used(with_keys(), text)
        refusals = list(versions.refusals(new, {"beta": problems}, ["beta"]))
        assert len(refusals) == len(problems), problems
        assert all(f"earlier version: `{word}` needs {needed}" in text for text in refusals)
