"""Fuzzing: runs many small random scenarios and schedules against the checks, and shrinks the first one that fails."""
