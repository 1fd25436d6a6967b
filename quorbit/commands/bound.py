"""`quorbit bound`: prints the lower bound of finality, or the predicted fork rate, without running the scenario."""

from quorbit.commands.options import AsJson, ScenarioFile, Seed, Sets, settings_of
from quorbit.commands.progress import ProgressLine
from quorbit.commands.stored_code import RunProtocol, check_stored_file
from quorbit.commands.terminal import DONE, print_json, print_table, report_user_errors, warn
lazy from quorbit.bounds.prediction import scenario_bound
lazy from quorbit.report.run_tables import bound_table
lazy from quorbit.scenario import load_scenario


@report_user_errors
def bound(
    scenario: ScenarioFile,
    seed: Seed = None,
    sets: Sets = None,
    as_json: AsJson = False,
    run_protocol: RunProtocol = False,
) -> int:
    """Predict minimum finality or fork rate without a run."""
    check_stored_file(scenario, run_protocol)
    loaded = load_scenario(scenario, settings_of(seed, sets))
    with ProgressLine("working out the bound"):
        found = scenario_bound(loaded)
    warn(found.warnings)
    if as_json:
        print_json(found.to_dict())
    else:
        print_table(bound_table(found))
    return DONE
