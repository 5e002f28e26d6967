"""Routed hosts, whose router follows an emulator of AWS."""
