"""Cache keys of runs. A key hashes all inputs of a run, so that a study can reuse stored results."""

import json
import secrets
import sys
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

from quorbit.launch.source_digest import source_digest
from quorbit.network.tables.text_files import cached_by_file
from quorbit.node.external.command import CommandName
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.protocol_source import is_ours
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import load_scenario_attacks
from quorbit.scenario.files.code_files import own_sources
from quorbit.scenario.load import load_warnings
from quorbit.scenario.models import values_toml
from quorbit.scenario.unused.keys import unused_key_warnings


def run_key(scenario: Scenario) -> str:
    """Return the cache key of a scenario's run, as 32 hexadecimal digits.

    It hashes the resolved scenario, the files that it refers to, the loaded code of its protocol, attacks and
    application, Quorbit's source code and the versions of the numerical libraries. Code without a module of its own, as
    in a notebook, cannot be hashed, so such a scenario gets a new key each time.
    """
    classes = _protocol_classes(scenario)
    modules = {each.__module__ for each in (*classes[:1], *load_scenario_attacks(scenario))}
    code = user_code(scenario)
    if (table := scenario.application) is not None and ":" in table.name:
        modules.add(table.name.partition(":")[0])
    if any(not is_ours(module) and module not in code for module in modules):
        return secrets.token_hex(16)
    # A stored result has the warnings about unused input, which the resolved scenario no longer shows.
    warnings = (*load_warnings(scenario), *unused_key_warnings(scenario))
    inputs = (source_digest(), sorted(code.items()), values_toml(scenario), *warnings)
    whole = blake2b(repr(inputs).encode(), digest_size=16)
    built_in = (_module_hash(each) for each in classes if is_ours(each.__module__))
    for part in (*built_in, *map(_data_hash, scenario.files())):
        whole.update(part)
    return whole.hexdigest()


def digest_of(value: object) -> str:
    """Hash any JSON-serialisable value to 32 hexadecimal digits."""
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()


def user_code(scenario: Scenario) -> dict[str, str]:
    """Return a hash for each module of the user's protocol, attacks and application, as this process has loaded it."""
    _protocol_classes(scenario)  # this loads the protocol
    files = (*source.files.items() for source in own_sources(scenario))
    return {module: blake2b(content, digest_size=16).hexdigest() for module, (_, content) in files}


def _protocol_classes(scenario: Scenario) -> tuple[type, ...]:
    """Return the protocol's class and its bases; none for a program, whose hash is in the scenario."""
    name = scenario.consensus.protocol
    return () if isinstance(name, CommandName) else load_protocol(name).__mro__


@cache
def _module_hash(defined: type) -> bytes:
    """Hash the module of a class. Reloading a module makes new classes, so its file is then read again."""
    return _hash_file(Path(sys.modules[defined.__module__].__file__ or ""))


def _hash_file(file: Path) -> bytes:
    return blake2b(file.read_bytes()).digest()


_data_hash: Final = cached_by_file(_hash_file)
