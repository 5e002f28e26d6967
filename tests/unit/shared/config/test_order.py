"""In which order resources start, and what restarts with one."""

from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.config.model import ProcessResource, VolumeResource
from holdfast.config.ordering import starting_order, with_dependents


def process(*after: str) -> ProcessResource:
    return ProcessResource(command=["true"], after=list(after))


def test_resources_start_as_written_but_each_after_those_it_names() -> None:
    written = {"web": process("address"), "log": process(), "address": process(), "job": process()}
    assert starting_order(written) == ("log", "address", "web", "job")


def test_what_names_no_data_restarts_with_the_data_before_it_and_with_nothing_else() -> None:
    resources = {
        "log": process(),
        "data": VolumeResource(volume="v"),
        "database": process(),
        "address": process("log"),
        "web": process("address"),
        "other": VolumeResource(volume="w", after=["data"]),
        "report": process("data"),
        "mail": process("report"),
        "job": process("log"),
    }
    assert with_dependents(resources, "data") == tuple(resources)[1:]
    assert with_dependents(resources, "other") == ("other", "job")
    assert with_dependents(resources, "log") == ("log", "address", "web", "job")
    assert with_dependents(resources, "database") == ("database",)


@seed(1)
@given(st.lists(st.sets(st.integers(0, 7)), min_size=1, max_size=8))
def test_every_resource_has_its_place_even_in_a_circle(afters: list[set[int]]) -> None:
    names = [f"r{n}" for n in range(len(afters))]
    resources = {f"r{n}": process(*(f"r{m}" for m in after)) for n, after in enumerate(afters)}
    order = starting_order(resources)
    assert sorted(order) == sorted(names)
    # Only earlier ones named: no circle, so all that is named comes first.
    forward = {f"r{n}": process(*(f"r{m}" for m in a if m > n)) for n, a in enumerate(afters)}
    order = starting_order(forward)
    assert all(
        order.index(m) < order.index(n) for n in forward for m in forward[n].after if m in forward
    )
