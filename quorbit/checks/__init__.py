"""Checks that watch every run for violations of safety and progress, and warnings that name their causes."""
