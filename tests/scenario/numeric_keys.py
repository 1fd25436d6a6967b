"""Every numeric key of a scenario, found from the schema and the protocols, with scenarios in which it is used."""

import re
from dataclasses import dataclass
from functools import cache

import msgspec

from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.scenario import Scenario

LABORATORY = """\
duration_s = 0.3
consensus = { protocol = "pbft", delta_ms = 50 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 20 }
compute = { signatures = "modelled" }
"""
ORBIT = """\
duration_s = 0.5
consensus = { protocol = "pbft" }
committee = [{ on = "s1", count = 3 }, { on = "ground" }]
shell = [{ planes = 4, satellites_per_plane = 6, altitude_km = 3000, inclination_deg = 60 }]
ground_station = [
    { name = "a", latitude_deg = 10, longitude_deg = 0, elevation_mask_deg = 0 },
    { name = "b", latitude_deg = 40, longitude_deg = 30, elevation_mask_deg = 0 },
]
network = { isl_max_range_km = 20000 }
compute = { signatures = "modelled" }
"""
REGIONS = "region,up_mbps,down_mbps,here\nhere,100,100,20\n"
"""The contents of regions.csv, which lies beside the scenarios."""

_LINKS = "network.model=links"
_WAITING = ("network.store_and_forward=true", "network.reconfiguration_interval_s=7200")
_CLIENT = 'client=[{at="lab/0",transactions_per_s=100}]'
_GOSSIP = ("network.dissemination=gossip", "network.gossip={push=1,rounds=2,round_ms=5,heartbeat_ms=10}")
_COMPACT = 'network.compact={enabled=true,misses=0.5,receiver=[{name="r",misses=0.5}]}'
_INTERNET = ('network={model="internet",regions_file="regions.csv"}', "committee.0.region=here")
_MINED = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=0.05")
_TWINS = 'kind="byzantine",behaviour="twins",leaders=[0],partitions=[[[0,1,2,3,4]]]'


def _fault(keys, target="replica/0"):
    return f'fault=[{{target="{target}",{keys}}}]'


_USES = (
    (r"committee\.0\.offset", [(ORBIT,), (ORBIT, "committee.0.select=random")]),
    (
        r"committee\.0\.(weight|uplink_mbps)",
        [(LABORATORY, "committee.0.count=1", "committee.1={on='laboratory',count=4}", *more) for more in ((), _MINED)],
    ),
    (r"real_chain\.mesh_peers", [(LABORATORY, "real_chain={name='Mine',nodes=100}")]),
    (r"real_chain\.nodes", [(LABORATORY, "real_chain.name=Mine")]),
    (r"shell\.0\.isl_per_satellite", [(ORBIT, "shell.0.isl=nearest")]),
    (r"shell\.0\..*strides?", [(ORBIT, "shell.0.isl=strides", "shell.0.altitude_km=[3000,3100]")]),
    (r"network\.delay_(mean|std)_ms", [(LABORATORY, 'network={model="normal",delay_mean_ms=20,delay_std_ms=2}')]),
    (r"network\.delay_(low|high)_ms", [(LABORATORY, 'network={model="uniform",delay_low_ms=0,delay_high_ms=40}')]),
    (r"network\.(gossip\.|validation_us).*", [(LABORATORY, *_GOSSIP)]),
    (r"network\.shreds\..*", [(LABORATORY, "network.dissemination=shreds", "network.shreds.whole_below_bytes=0")]),
    (r"network\.compact\..*", [(LABORATORY, _COMPACT, "committee.0.receiver=r")]),
    (r"network\.transport\..*", [(LABORATORY, "network.transport.kind=tcp")]),
    (r"network\.small_.*", [(LABORATORY, *_INTERNET)]),
    (r"network\.(delay_ms|loss)", [(LABORATORY,)]),
    (r"network\.isl_burst_mb", [(ORBIT, "network.isl_busy=0.5")]),
    (r"network\.gsl_best", [(ORBIT, "network.gsl_policy=best")]),
    (r"network\.(storage_mb|message_lifetime_s)", [(ORBIT, *_WAITING)]),
    (r"ground_station\.0\.(antennas|setup_s)", [(ORBIT, "ground_station.0.antennas=1", *_WAITING)]),
    (r"network\.(mtu_bytes|.sl_buffer_mb)", [(ORBIT, _LINKS)]),
    (r"network\.terrestrial_rate_gbps", [(ORBIT, "network.hybrid=true", *more) for more in ((), (_LINKS,))]),
    (r".*_rate_[gm]bps.*", [(ORBIT,), (ORBIT, _LINKS), (ORBIT, *_WAITING)]),
    (r"(shell|ground_station|network)\..*", [(ORBIT,)]),
    (
        r"consensus\.epochs\..*",
        [(LABORATORY, "committee.0.count=6", "consensus.epochs={count=4,lead_s=0}")],
    ),
    (r"follower\..*", [(LABORATORY, "follower.0={on='laboratory',count=1}")]),
    (r"duration_blocks", [(LABORATORY, *_MINED)]),
    (r"workload\.(transaction|block_max|block)_bytes", [(LABORATORY,), (ORBIT, _LINKS)]),
    (r"workload\.(mempool|share).*|client\..*", [(LABORATORY, _CLIENT)]),
    (
        r"(committee\.0\.)?compute\.batch.*",
        [(LABORATORY, "consensus.protocol=jolteon", 'compute={preset="server",verification="batch"}')],
    ),
    (
        r"(committee\.0\.)?compute\.aggregate.*",
        [(LABORATORY, "consensus.protocol=jolteon", "compute.verification=aggregate")],
    ),
    (r"fault\.0\.(after_s|protons.*)", [(ORBIT, _fault('kind="crash",during="belt"', "all"))]),
    (
        r"fault\.0\.(crashes_per_day|reboot_s)",
        [
            (LABORATORY, _fault('kind="crash",crashes_per_day=1e6,reboot_s=1e-9', "all")),
            (ORBIT, _fault('kind="crash",during="belt",crashes_per_day=1e3,reboot_s=1e-9', "all")),
        ],
    ),
    (r"fault\.0\.(relay_loss|avoid.*)", [(ORBIT, _fault('kind="byzantine",behaviour="silent",relay_loss=0.5'))]),
    (r"fault\.0\.rate", [(LABORATORY, _fault('kind="loss",rate=0.1'))]),
    (
        r"fault\.0\.delay_ms",
        [(LABORATORY, _fault('kind="slow",delay_ms=1'))]
        + [
            (LABORATORY, _fault(f'kind="byzantine",behaviour="{name}"'), *(_MINED if kind.suits == "mining" else ()))
            for name, kind in BEHAVIOURS.items()
            if "delay_ms" in kind.takes
        ],
    ),
    (r"fault\.0\.(leaders|partitions|votes_reach)", [(LABORATORY, _fault(_TWINS))]),
    (r"fault\.0\.every_s", [(LABORATORY, _fault('kind="slow",delay_ms=1,window_s=[0,0.001]'))]),
    (r"fault\..*", [(LABORATORY, _fault('kind="crash"'))]),
    (r"expect\.reversals_at_most", [(LABORATORY, *_MINED)]),
    (r".*", [(LABORATORY,)]),
)
"""Scenarios in which a key has an effect, each as a file and settings. The first pattern that matches the key holds."""

_ORDINARY = {
    "consensus.parameters.slots_per_epoch": 4,
    "consensus.parameters.validators": 8,
    "consensus.quorum": 3,
    "consensus.epochs.count": 4,
    "shell.0.altitude_km": 3000,
    "shell.0.planes": 4,
    "shell.0.satellites_per_plane": 6,
    "ground_station.0.horizon_deg": "0,5",
    "workload.block_max_bytes": 1000,
    "workload.mempool_max_bytes": 1000,
    "fault.0.window_s": 0.1,
    "fault.0.partitions": "0,1,2,3,4",
    "fault.0.votes_reach": "0,1,2,3,4",
    "expect.progress_after_s": 0.1,
}
"""Values that a scenario accepts, for the keys that do not accept 1."""


@dataclass(frozen=True)
class NumericKey:
    """A key that holds a number, or lists of numbers nested `depth` deep, in one scenario that uses it."""

    name: str
    depth: int
    whole: bool
    least: float | None
    most: float | None
    """The bounds that the schema states."""
    text: str
    settings: tuple[str, ...]

    @property
    def ordinary(self):
        return _ORDINARY.get(self.name, 1)

    def set_to(self, value):
        """Return the settings that give the key this value."""
        return [*self.settings, f"{self.name}={'[' * self.depth}{value}{']' * self.depth}"]

    def is_named_in(self, message):
        """Return True if a message has the last part of the key's name: some name the table without its number."""
        return self.name.rpartition(".")[2] in message

    def __str__(self):
        return " ".join((f"{self.name}{'[]' * self.depth}", *self.settings))


@cache
def numeric_keys():
    """List the scenario's keys and the protocols' parameters, each once for every scenario that uses it."""
    schema = Scenario.model_json_schema()
    found = [
        NumericKey(*number, text, tuple(settings))
        for number in dict.fromkeys(_numbers(schema, schema["$defs"], ""))
        if number[0] != "network.nodes"  # these numbers are names, which must occur in a contact plan
        for text, *settings in next(uses for pattern, uses in _USES if re.fullmatch(pattern, number[0]))
    ]
    for protocol in PROTOCOLS:
        schema = msgspec.json.schema(load_protocol(protocol).Parameters)
        numbers = _numbers(schema, schema["$defs"], "consensus.parameters")
        found += [NumericKey(*number, LABORATORY, (f"consensus.protocol={protocol}",)) for number in numbers]
    return found


def _numbers(node, definitions, name, depth=0):
    """Yield the name, list depth, integer flag and bounds of each number below a node of a JSON schema."""
    if "$ref" in node:
        node = definitions[node["$ref"].rpartition("/")[2]]
    for option in (*node.get("anyOf", ()), *node.get("oneOf", ())):
        yield from _numbers(option, definitions, name, depth)
    for item in (*node.get("prefixItems", ()), *filter(None, [node.get("items")])):
        yield from _numbers(item, definitions, name, depth + 1)
    for key, child in node.get("properties", {}).items():
        yield from _numbers(child, definitions, f"{name}{'.0' * depth}.{key}".lstrip("."))
    if node.get("type") in ("integer", "number"):
        least, most = (node.get(end, node.get(f"exclusive{end.title()}")) for end in ("minimum", "maximum"))
        yield name, depth, node["type"] == "integer", least, most
