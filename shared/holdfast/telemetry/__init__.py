"""Traces and metrics, derived from events and sent by OTLP."""
