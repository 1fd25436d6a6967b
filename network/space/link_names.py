"""The fault target link/A~B: its ends, and whether it means a laser or the hosts at those ends."""

from typing import Final

REPLICAS_AT: Final = "replicas/"
"""Before a satellite or a plane at a link's end, this names the hosts there. Their messages may take any route."""
IN_ORBIT: Final = ("sat/", "plane/")


def ends_of(link: str) -> tuple[str, str]:
    one, _, other = link.removeprefix("link/").partition("~")
    return one, other


def joins_satellites(target: str) -> bool:
    """Return True for a link whose ends are satellites or planes. Only the geometry shows if it is a laser."""
    return target.startswith("link/") and all(end.startswith(IN_ORBIT) for end in ends_of(target))


def between_replicas(link: str) -> str:
    """Return the target that means the hosts at the ends of a link between satellites."""
    return "link/" + "~".join(REPLICAS_AT + end for end in ends_of(link))
