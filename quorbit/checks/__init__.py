"""Checks that watch every run for violations of safety and progress."""
