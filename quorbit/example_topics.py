"""The topics under which `quorbit scenarios` lists the examples, with a rough running time for each."""

from collections.abc import Iterable, Mapping
from typing import Final

TOPICS: Final[Mapping[str, Mapping[str, float]]] = {
    "Real chains": {
        **dict.fromkeys(("bitcoin", "cardano", "cosmos_hub"), 5),
        **dict.fromkeys(("ethereum", "ethereum_weak_links", "ethereum_split"), 15),
        **dict.fromkeys(("miner_in_orbit", "miner_with_relay"), 10),
    },
    "Start here": {
        "small_pbft": 3,
        "sample": 10,
        "starlink_miners": 15,
        "large_blocks": 2,
        **dict.fromkeys(("orbit_pbft", "orbit_forks", "orbit_clients"), 2),
        "smoke": 1,
    },
    "On an ideal network": {"starlink_shell1_hotstuff": 10, "iridium_forks": 5, "clients_hotstuff": 10},
    "Applications": {"ledger": 3},
    "Committees that change": {"above_europe": 10},
    "Between cities": {"fibre_pbft": 10, "ground_relay_pbft": 20, "bent_pipe": 5},
    "Longest chains and large blocks": {"mining_starlink": 10, "internet_gossip": 5, "big_blocks_starlink": 10},
    "Few satellites": {"booked_passes": 5, "five_satellites": 10, "no_ground_station": 30},
    "Faults and attacks": {
        "hijacked_relays": 2,
        "byzantine_operator": 5,
        "raft_in_orbit": 10,
        "attacks/tail_forking": 5,
        "attacks/missed_certificates": 5,
        "attacks/round_jumping": 5,
        "attacks/two_representatives": 5,
    },
    "Real satellites, and real programs in real time": {
        "starlink_elements": 30,
        "etcd_in_orbit": 300,
        "ethereum_in_orbit": 240,
        "litecoin_in_orbit": 130,
    },
    "Up to a million satellites": {
        **dict.fromkeys(("million/1k", "million/10k", "million/starmind_1k", "million/starmind_10k"), 3),
        **dict.fromkeys(("million/ai1_1gw", "million/project_sunrise"), 5),
        **dict.fromkeys(("million/100k", "million/starmind_100k"), 10),
        **dict.fromkeys(("million/1m", "million/starmind"), 60),
    },
    "Studies, for quorbit sweep": {
        "orbit_or_fibre": 20,
        "flown_or_fibre": 40,
        "committee_size": 60,
        "kuiper_forks": 60,
        "iridium_seam": 60,
        "tendermint_100": 200,
        "saturation": 250,
        "forks": 300,
        "raft": 60,
        "protocols": 600,
        "silent_replicas": 1500,
        "who_leads": 300,
        "contact_gaps": 1800,
        "few_satellites": 200,
    },
    "Claims about chains in orbit": {
        "claims/orbit_cosmos_hub": 120,
        **dict.fromkeys(("claims/orbit_ethereum", "claims/orbit_miner", "claims/dish_cardano"), 200),
        **dict.fromkeys(("claims/orbit_bitcoin", "claims/orbit_cardano"), 700),
        "claims/narrow_link": 300,
        **dict.fromkeys(("claims/narrow_link_counted", "claims/narrow_link_full"), 150),
        "claims/dish_ethereum": 1200,
        "claims/location_changes": 200,
        "claims/relay_remedies": 900,
        "claims/data": 5,
        "claims/location": 100,
        "claims/starlink_models": 40,
        **dict.fromkeys(("claims/lasers", "claims/reversals"), 120),
        **dict.fromkeys(("claims/relays", "claims/latitudes"), 80),
        "claims/kuiper": 900,
        **dict.fromkeys(("claims/ground", "claims/propagation", "claims/ai_traffic", "claims/censorship"), 60),
        **dict.fromkeys(("claims/power", "claims/failures", "claims/radiation", "claims/radiation_pauses"), 120),
        "claims/starmind": 120,
        **dict.fromkeys(("claims/europe", "claims/europe_risks"), 60),
        "claims/sunlit": 120,
        "claims/europe_drift": 200,
        "claims/europe_epochs": 600,
    },
    "Published experiments": {
        **dict.fromkeys(("papers/block_size_ring", "papers/cardano_transfer"), 5),
        **dict.fromkeys(("papers/cardano_cold", "papers/jolteon_batches", "papers/mysticeti_two_down"), 10),
        "papers/cometbft_idle": 60,
        "papers/starlink_paths": 5,
        **dict.fromkeys(("papers/starlink_jul_2025", "papers/starlink_nov_2026", "papers/starlink_nov_2026_flown"), 10),
        **dict.fromkeys(("papers/bitcoin_2014", "papers/ethereum_2015", "papers/zcash_devnet"), 5),
        **dict.fromkeys(("papers/bitcoin_median", "papers/bitcoin_stale", "papers/bitcoin_2014_median"), 10),
        **dict.fromkeys(("papers/bitcoin_2014_stale", "papers/ethereum_2015_stale", "papers/zcash_stale"), 10),
        **dict.fromkeys(("papers/cardano_median", "papers/cardano_p90", "papers/cardano_p99"), 10),
        **dict.fromkeys(("papers/cardano_block_t90", "papers/cardano_australia", "papers/cardano_far_pool"), 5),
        **dict.fromkeys(("papers/ethereum_blocks", "papers/ethereum_attestations", "papers/ethereum_late_blocks"), 5),
        **dict.fromkeys(("papers/ethereum_orphans", "papers/ethereum_wrong_heads"), 30),
        **dict.fromkeys(("papers/cosmos_hub_2019", "papers/cosmos_hub_2020"), 5),
        **dict.fromkeys(("papers/jolteon_aws", "papers/mysticeti_aws", "papers/orbitbft_planes"), 10),
        **dict.fromkeys(("papers/jolteon_10", "papers/jolteon_one_dead", "papers/jolteon_three_dead"), 10),
        **dict.fromkeys(("papers/kauri_regional", "papers/kauri_hotstuff_100"), 5),
        "papers/three_chain_aws": 10,
        "papers/three_chain_20": 30,
        **dict.fromkeys(("papers/jolteon_20", "papers/solana_live"), 30),
        **dict.fromkeys(("papers/jolteon_50", "papers/mysticeti_49", "papers/mysticeti_mean"), 60),
        **dict.fromkeys(("papers/orbitbft_flat", "papers/orbitbft_decision"), 30),
        **dict.fromkeys(("papers/cometbft_qa", "papers/tendermint_qa"), 300),
    },
}
"""Topic -> example name -> running time in seconds on one core. Most times are order-of-magnitude estimates."""
FIRST: Final = (
    *("bitcoin", "cardano", "cosmos_hub", "ethereum"),
    *("small_pbft", "sample", "starlink_miners", "large_blocks"),
    *("orbit_pbft", "orbit_forks", "orbit_clients", "smoke", "booked_passes", "hijacked_relays"),
    *("orbit_or_fibre", "committee_size", "kuiper_forks", "claims/location"),
)
"""What `quorbit scenarios` shows without `--all`. The scenarios among them run without a warning."""


def group_by_topic(names: Iterable[str]) -> dict[str, dict[str, float | None]]:
    """Group examples under their topics, with their running times. Examples that `TOPICS` lacks come last."""
    left = dict.fromkeys(names)
    groups: dict[str, dict[str, float | None]] = {
        topic: {name: time_s for name, time_s in times.items() if name in left} for topic, times in TOPICS.items()
    }
    groups["Others"] = {name: None for name in left if not any(name in times for times in TOPICS.values())}
    return {topic: group for topic, group in groups.items() if group}
