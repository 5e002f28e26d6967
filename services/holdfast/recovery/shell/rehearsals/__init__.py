"""Rehearsals as jobs of recovery. What happens inside one is in `holdfast.recovery.rehearsal`."""
