"""Simulates an example by its name and a file by its path, and reads their answers."""

from pathlib import Path

from quorbit import Result, load_scenario, simulate

smoke = simulate("smoke")
assert smoke.digest == simulate(load_scenario("smoke")).digest

file = "1.8.0/scenarios/meddled_pbft.toml"
assert simulate(file).digest == simulate(Path(file)).digest == simulate(load_scenario(file)).digest

for run in (smoke, Result.read("1.8.0/stored/run_with_attack")):
    assert isinstance(run.answer, str) and run.answer
