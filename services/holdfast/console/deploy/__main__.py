"""The program that `remote.py` starts on a machine, and the list of the steps that it may run."""

from collections.abc import Callable

from holdfast.console.deploy import (
    containers,
    disaster_steps,
    installer,
    key_steps,
    machine,
    previous_facts,
)
from holdfast.local import step_runner

STEPS: list[Callable[..., object]] = [
    *(
        step
        for module in (installer, containers)
        for step in (
            module.inspect_machine,
            module.check,
            module.refresh,
            module.install_keys,
            module.start,
            module.ready,
            module.prune,
            module.leave,
        )
    ),
    containers.pull,
    previous_facts.gather,
    previous_facts.version_of_image,
    key_steps.clock_and_certificates,
    key_steps.has_newer_list,
    disaster_steps.survey,
    disaster_steps.halt,
    disaster_steps.resume,
    disaster_steps.stop_services,
    disaster_steps.reset,
    disaster_steps.renew_store,
]

if __name__ == "__main__":
    step_runner.serve(STEPS, machine.session)
