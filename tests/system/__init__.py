"""The long suites, a folder each. tests/suites/table.toml says how they run."""
