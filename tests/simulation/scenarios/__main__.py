"""Print the timeline of scenarios, or rewrite their `expected` files."""

import argparse
import sys

from tests.simulation.scenarios.scenario import FOLDER, ScenarioError, names
from tests.simulation.scenarios.timeline import run


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation.scenarios", description=__doc__
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: every scenario")
    parser.add_argument("--update", action="store_true", help="rewrite, and print what changed")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in names()]:
        parser.error(f"there is no scenario {unknown[0]}; there are: {', '.join(names())}")
    for name in arguments.names or names():
        timeline, expected = run(FOLDER / name / "scenario"), FOLDER / name / "expected"
        if arguments.update:
            sys.stdout.write(timeline.diff(expected))
            expected.write_text(str(timeline))
        else:
            sys.stdout.write(
                str(timeline) if len(arguments.names) == 1 else f"{name}\n{timeline}\n"
            )


if __name__ == "__main__":
    try:
        main()
    except ScenarioError as error:
        sys.exit(str(error))
