"""Generates the tables of `docs/reference/scenario.md` that say how `--sensitivity` accounts for each key."""

from quorbit.consensus.key_roles import Exempt, Refines, Role, Small, Varied, list_parameters
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions import TOPICS
from quorbit.scenario.labels import declared_roles

SMALL_SHARE = 0.05
"""An effect is small if it moves the median finality by less than this share."""
_INTRODUCTION = """\
## Which keys `--sensitivity` varies

Each key belongs to an assumption that [`--sensitivity`](../studies.md#which-assumptions-decide-the-answer) varies,
or is exempt. A key that refines an assumption is not varied alone, and can still matter.
If you doubt its value, use `--vary`.
"""


def list_roles() -> list[tuple[str, Role | None]]:
    """Return each scenario key and each parameter of a built-in protocol, with its role."""
    parameters = (*list_parameters(load_protocol(name).Parameters) for name in BUILT_IN)
    found = [*declared_roles(Scenario), *((f"consensus.parameters.{each.name}", each.role) for each in parameters)]
    return list(dict.fromkeys(found))


def roles_markdown() -> str:
    roles = list_roles()

    def having(role: Role | None) -> str:
        keys = [key for key, each in roles if each == role]
        return ", ".join(f"`{name}`" for name in dict.fromkeys(_shorten(key, keys, roles) for key in keys))

    lines = [_INTRODUCTION, "| assumption | varied | refined by |", "|---|---|---|"]
    lines += [
        f"| {topic} | {having(Varied(topic))} | {having(Refines(topic))} |" for topic in TOPICS if having(Varied(topic))
    ]
    lines += ["", "| exempt, because | keys |", "|---|---|"]
    lines += [
        f"| {role.reason} | {having(role)} |"
        for role in dict.fromkeys(role for _, role in roles)
        if isinstance(role, Exempt)
    ]
    small = ", ".join(f"`{key} = {role.tried}`" for key, role in roles if isinstance(role, Small))
    lines.append(
        f"| this value moved the median finality of three examples by under {100 * SMALL_SHARE:g} % | {small} |"
    )
    return "\n".join([*lines, ""])


def _shorten(key: str, alike: list[str], roles: list[tuple[str, Role | None]]) -> str:
    """Return "table.*" for the largest table around `key` whose keys are all `alike`, or else the key."""
    parts = key.split(".")
    for table in (".".join(parts[:length]) + "." for length in range(1, len(parts))):
        if all(each in alike for each, _ in roles if each.startswith(table)):
            return f"{table}*"
    return key
