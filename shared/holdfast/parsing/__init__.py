"""Parsers for what people type and save: text files, durations, sizes and times."""
