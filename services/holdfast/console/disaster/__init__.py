"""The parts of `holdfast replace`, `rescue` and `rebuild`: docs/design/disaster.md."""
