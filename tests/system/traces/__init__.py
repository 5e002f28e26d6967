"""Traces in a backend that people use."""
