"""Real chains: `chain = "bitcoin"` stands for the bundled scenario of that name, under the user's own keys.

A preset is an example that has a `[real_chain]` table. So a new one needs only its file.
"""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, Final

from quorbit.consensus.key_roles import Refines
from quorbit.example_menu import Example, chain_names
from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Choice, Count, Sentences, Text
from quorbit.scenario.unused import needs

_DESCRIPTION: Final = ("question", "expectation")
"""Keys that hold only for the preset as it is."""
_SATELLITE_KEYS: Final = ("isl_", "gsl_", "access_", "reconfiguration_")
"""The beginnings of the `[network]` keys that describe a constellation and not a chain."""
_NO_SOLANA: Final = (
    "Solana has no preset, because no sample of its validators matched its measurements;"
    ' its protocol is consensus.protocol = "alpenglow"'
)
_PROTOCOLS: Final = {
    **dict.fromkeys(("cometbft", "comet", "tendermint_core"), "tendermint"),
    **dict.fromkeys(("nakamoto", "pow", "proof_of_work"), "longest_chain"),
    "votor": "alpenglow",
}
_CHAINS: Final = {
    **dict.fromkeys(("btc", "bitcoin_core"), "bitcoin"),
    **dict.fromkeys(("ada", "ouroboros", "praos", "ouroboros_praos"), "cardano"),
    **dict.fromkeys(("eth", "eth2", "beacon_chain"), "ethereum"),
    **dict.fromkeys(("cosmos", "cosmoshub", "gaia", "atom"), "cosmos_hub"),
}
_LIKE_BITCOIN: Final = ("zcash", "litecoin", "dogecoin")


def advice_on_name(name: str) -> str:
    """Return what to write for the name of a well-known chain or implementation; "" for any other name."""
    key = name.lower().replace("-", "_").replace(" ", "_")
    if key == "solana":
        return _NO_SOLANA
    if key in _PROTOCOLS:
        return f'Quorbit calls this protocol "{_PROTOCOLS[key]}": write consensus.protocol = "{_PROTOCOLS[key]}"'
    if (chain := _CHAINS.get(key, key)) in chain_names():
        return f'for that chain with its protocol and its network, write chain = "{chain}" at the top of the scenario'
    if key in _LIKE_BITCOIN:
        return (
            f'{key.capitalize()} has no preset; start from chain = "bitcoin" and set its block interval and size,'
            " as the example papers/zcash_devnet does"
        )
    return ""


ChainName = Annotated[str, Choice(chain_names(), advise=advice_on_name)]


class RealChain(Table):
    """The public chain that the scenario stands for. A run's answer quotes this table.

    With this table, a shell and ground stations, `network.hybrid` is true by default.
    """

    name: Annotated[Text, Label("Real chain")]
    """Name of the chain in sentences. Under another name, a preset's `validation` is not quoted."""
    preset: Annotated[ChainName | None, Label("Preset")] = None
    """The preset from which the scenario comes. Keys that still have its values count as inherited, and a run lists the
    others. A file that leaves this out, and has a preset's `name`, comes from that preset."""
    nodes: Annotated[Count, Label("Nodes of the real chain", counts="nodes")]
    """Number of nodes that the scenario's replicas stand for."""
    mesh_peers: Annotated[
        Count | None,
        Label("Peers of a real node", counts="peers"),
        Refines("Link rates"),
        needs.RANDOM_PEERS,
        needs.HOST_RATES,
    ] = None
    """Number of peers to which a real node pushes each message. If `network.gossip.peers` is smaller, each host's
    uplink, dish or line is slowed in proportion, so that it takes as long to serve its peers. Write the real rates."""
    validation: Annotated[Sentences, Label("Validation")] = ""
    """Sentences on how far the unchanged scenario is from the chain's measurements, and on what was fitted. A
    run's answer quotes the first, and `--verbose` and the page quote all."""

    def validation_for(self, protocol: str) -> str:
        """Return `validation` on one line, or "" if it was inherited and is about another chain or protocol."""
        text = " ".join(self.validation.split())
        presets: dict[str, Any] = {name: Example(name).tables for name in chain_names()}
        if own := preset_name_of(self.name):
            return text if presets[own]["consensus"]["protocol"] == protocol else ""
        texts = (" ".join(each["real_chain"]["validation"].split()) for each in presets.values())
        return "" if any(text in each for each in texts) else text


def preset_name_of(real_name: object) -> str | None:
    """Return the preset, such as "cosmos_hub", whose `real_chain.name` is `real_name`."""
    return _presets_by_real_name().get(real_name) if isinstance(real_name, str) else None


@cache
def _presets_by_real_name() -> dict[str, str]:
    presets: dict[str, Any] = {name: Example(name).tables for name in chain_names()}
    return {tables["real_chain"]["name"]: name for name, tables in presets.items()}


def places_of_chains() -> dict[str, Mapping[str, float]]:
    """Return the cities' shares in the largest table of each preset, by the chain's name. Repeats are left out."""
    found: dict[str, Mapping[str, float]] = {}
    for name in chain_names():
        preset: dict[str, Any] = Example(name).tables
        shares = max(preset["committee"], key=lambda table: table["count"])["cities"]
        if shares not in found.values():
            found[preset["real_chain"]["name"]] = shares
    return found


def expand_chain(tables: dict[str, Any], name: object, lines: Mapping[KeyPath, int]) -> dict[KeyPath, int]:
    """Fill in the keys of a preset, such as "bitcoin", in the parsed scenario `tables`.

    `lines` maps each scenario key to its line number in the file. Returns a copy of `lines` that fits the new tables.
    """
    written = tables.get("committee", [])
    if name not in chain_names() or not (isinstance(written, list) and all(isinstance(each, dict) for each in written)):
        tables["chain"] = name  # validation reports an unknown name or malformed tables
        return dict(lines)
    preset: dict[str, Any] = Example(str(name)).tables
    tables.pop("chain", None)
    committees = preset.pop("committee")
    unchanged = {table["name"]: index for index, table in enumerate(committees)}
    moved = [_merge_committee(committees, table, unchanged) for table in tables.get("committee", [])]
    for key in _DESCRIPTION:
        preset.pop(key, None)
    _fill_in(tables, preset)
    tables["committee"] = committees
    kept = {path: line for path, line in lines.items() if path[:1] != ("committee",)}
    for index, target in enumerate(moved):
        kept |= {("committee", target, *path[2:]): at for path, at in lines.items() if path[:2] == ("committee", index)}
    return kept


def join_hosts_to_satellites(tables: dict[str, Any]) -> None:
    """Let a real chain's hosts on fibre reach the satellites, through the scenario's other stations."""
    network = tables.setdefault("network", {})
    has_fibre = isinstance(network, dict) and network.get("terrestrial") != "none"
    if "real_chain" in tables and tables.get("shell") and tables.get("ground_station") and has_fibre:
        network.setdefault("hybrid", True)


def keys_replaced_by_chain(tables: Mapping[str, Any], name: str) -> list[KeyPath]:
    """Return the keys of a file that a preset replaces if only an override names it. The satellites' links stay."""
    replaced = {*Example(name).tables, *_DESCRIPTION, "duration_s", "duration_blocks"}
    network = tables.get("network")
    if not isinstance(network, dict):
        return [(key,) for key in tables if key in replaced]
    links = [("network", key) for key in network if not key.startswith(_SATELLITE_KEYS)]
    return [*((key,) for key in tables if key in replaced - {"network"}), *links]


def _merge_committee(committees: list[dict[str, Any]], written: dict[str, Any], unchanged: dict[str, int]) -> int:
    """Change the preset's table that has the name of the table `written`, or else add it. Return its index.

    `unchanged` has the indices of the preset's tables by name. A second table of one name is added, and refused later.
    """
    index = unchanged.pop(str(written.get("name")), len(committees))
    if index < len(committees):
        _fill_in(written, committees[index])
    committees[index : index + 1] = [written]
    return index


def _fill_in(table: dict[str, Any], defaults: Mapping[str, Any]) -> None:
    """Give `table` and its inner tables the keys of `defaults` that they lack. The table `cities` is one value."""
    for key, default in defaults.items():
        value = table.setdefault(key, default)
        if isinstance(value, dict) and isinstance(default, dict) and key != "cities":
            _fill_in(value, default)
