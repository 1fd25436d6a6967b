"""Moves a part of a chain to orbit, and sends all of it over the lasers."""

from quorbit import run_study

for options in ({"share": 0.5}, {"relay": True}):
    study = run_study("1.3.0/cities.toml", worlds=True, repeat=1, workers=1, **options)
    assert len(study.table()["variant"].unique()) > 1
