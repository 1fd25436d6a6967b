"""Assumptions about the network: its links, their layout and the transport."""

import json
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import compress
from typing import Final

from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.tables.text_files import describe_files
from quorbit.scenario.access_presets import STARLINK_ACCESS
from quorbit.scenario.assumptions.alternatives import (
    Alternative,
    Assumption,
    allows_full_model,
    cuts_links,
    has_access_delay,
    has_connections,
    has_queues,
    uses_ground_links,
    uses_satellites,
)
from quorbit.scenario.cities import find_region
from quorbit.scenario.constellations import (
    CONSTELLATION_TITLES,
    CONSTELLATIONS,
    find_larger_system,
    is_flown,
    is_starlink,
)
from quorbit.scenario.dishes import GOOD, OTHER_LOSS, POOR, SLOT_S
from quorbit.scenario.merge.default_network import least_give_up_s
from quorbit.scenario.merge.key_sources import is_derived, is_given
from quorbit.scenario.merge.origin import MODEL, TRANSPORT, TRANSPORT_KIND
from quorbit.scenario.models import Scenario, label_of
from quorbit.scenario.name_lookup import TERRESTRIAL, committee_key
from quorbit.scenario.network_keys import Shell, Walker, WalkerDelta
from quorbit.scenario.transport_keys import ETCD_GIVE_UP_S, GIVE_UP_ROUND_TRIPS
from quorbit.scenario.unused.used_parts import UsedParts

REGIONS_MEDIAN_ERROR: Final = 0.13
"""The median relative error of modelled fibre, against the round trips measured between 33 regions of AWS."""
_FIBRE_RATE: Final = "network.terrestrial_rate_gbps"
_UPLINK: Final = "committee.uplink_mbps"
_NO_ACCESS: Final = tuple(f"network.{key}=0" for key in STARLINK_ACCESS)
_TCP: Final = ("network.transport.kind=tcp", "network.transport.warm=true")


NO_RESTART: Final = "network.transport.restart_after_idle=false"

DEFAULT_TCP: Final = Alternative("default TCP", _TCP, "Linux's defaults: CUBIC, and slow start after idle.")
TUNED_TCP: Final = Alternative("tuned TCP", (NO_RESTART, *_TCP), "Linux with tcp_slow_start_after_idle = 0.")
QUEUES: Final = Alternative("queues at links", ["network.model=links"], "A link sends one packet at a time.")
TCP_AND_QUEUES: Final = "Linux's TCP and queues"
ONE_ANTENNA: Final = Alternative(
    "one antenna per station", ["network.gsl_policy=best"], "A dish follows one satellite at a time."
)


_SLOW_LASERS: Final = "Lasers built to the Space Development Agency's standard have up to 2.5 Gbit/s."


_USER_TERMINAL: Final = "Starlink in the UK in 2023: a median of 100 Mbit/s down (Ookla), and up to 10 Mbit/s up."


_UNDER_LOSS: Final = (
    "The transport model was checked only roughly under loss: "
    "most cases were within 15 %, but single ones were off by a factor of three, either way."
)


_ONE_GAP_S: Final = SLOT_S + 1
"""A run of this length contains a whole gap of a poor dish, and gaps take about their usual share of it."""


_HANDOVER_INTERVALS: Final = 4
"""A station with one antenna changes its satellite at about every third reconfiguration on Starlink."""
_SOME_HANDOVERS_S: Final = _HANDOVER_INTERVALS * SLOT_S + 1
"""A run of this length has that many reconfigurations by default."""


_POLAR_WITHIN_DEG: Final = 10
"""A shell counts as polar if its inclination is this close to 90°. Its planes then all cross near the poles."""


def delays(scenario: Scenario) -> Assumption | None:
    network = scenario.network
    if network.laboratory:
        return Assumption(f"No orbits are used: {MODELS[network.model].does}.", "network.model")
    if network.terrestrial == "fibre" and _has_fibre_to_regions(scenario):
        text = (
            "Delays between cloud regions are modelled from the distances of their cities. In the median, that is"
            f" {100 * REGIONS_MEDIAN_ERROR:.0f} % off the round trips measured between those of AWS."
        )
        return Assumption(text, "network.terrestrial")
    return None


def _has_fibre_to_regions(scenario: Scenario) -> bool:
    """Return True if a cloud region has a host or a client whose messages may cross fibre."""
    stations = scenario.ground_station
    in_regions = {each.name for each in stations if find_region(each.city_name) or find_region(each.name)}
    used = UsedParts(scenario)
    return bool(in_regions) and used.fibre and not in_regions.isdisjoint(used.stations)


def link_rates(scenario: Scenario) -> Assumption | None:
    network, stations = scenario.network, scenario.ground_station
    rates, others = [], []
    if linked := {index: shell for index, shell in enumerate(scenario.shell) if shell.isl != "none"}:
        gbps = [network.isl_rate_of(shell) for shell in linked.values()]
        rates.append(f"between satellites {_format_range('network.isl_rate_gbps', gbps)}")
        keys = ["network", *(f"shell.{index}" for index, shell in linked.items() if shell.isl_rate_gbps)]
        rate, source = (1, _SLOW_LASERS) if min(gbps) > 1 else (100, "The lasers of Starlink, and Quorbit's default.")
        if uses_satellites(scenario):
            others.append(
                Alternative(f"ISLs of {rate} Gbit/s", [f"{key}.isl_rate_gbps={rate}" for key in keys], source)
            )
    antennas = {at: station for at, station in enumerate(stations) if station.has_antenna}
    if scenario.shell and antennas:
        slower = []
        for direction, rate in (("up", 10), ("down", 100)):
            default = getattr(network.gsl_rate_mbps, direction)
            own = {at: getattr(station.gsl_rate_mbps, direction, None) for at, station in antennas.items()}
            key, used = f"gsl_rate_mbps.{direction}", [each or default for each in own.values()]
            rates.append(f"{direction}links {_format_range(f'network.{key}', used)}")
            slower += [f"network.{key}={rate}"] if default > rate and None in own.values() else []
            slower += [f"ground_station.{at}.{key}={rate}" for at, each in own.items() if (each or 0) > rate]
        if slower and uses_ground_links(scenario):
            others.append(Alternative("ground links of a user terminal", slower, _USER_TERMINAL))
    over_fibre = any(block.on == TERRESTRIAL for block in scenario.committee)
    own_rates, own_others = _host_rates(scenario)
    is_of_hosts = network.terrestrial_rate_of != "link" and network.limits_hosts
    if stations and not is_of_hosts and (network.hybrid or over_fibre or not scenario.shell):
        rates.append(f"fibre {_format_range('network.terrestrial_rate_gbps', [network.terrestrial_rate_gbps])}")
        if network.terrestrial_rate_gbps > 1:
            others.append(Alternative("fibre of 1 Gbit/s", ["network.terrestrial_rate_gbps=1"], "Gigabit Ethernet."))
        else:
            others += _scale_rates("the fibre's rate", {_FIBRE_RATE: network.terrestrial_rate_gbps})
    if network.laboratory:
        rates, others = [], []
    rates += own_rates
    others += own_others
    text = "; ".join(rates)
    return Assumption(f"{text[0].upper()}{text[1:]}.", "network", others) if rates else None


def _host_rates(scenario: Scenario) -> tuple[list[str], list[Alternative]]:
    """Return the phrases and the alternatives for the rates that hosts have in any place."""
    network = scenario.network
    if not network.limits_hosts:
        return [], []
    given = {committee_key(scenario, at): each.uplink_mbps for at, each in enumerate(scenario.committee)}
    given |= {f"ground_station.{at}": each.uplink_mbps for at, each in enumerate(scenario.ground_station)}
    uplinks = {f"{table}.uplink_mbps": mbps for table, mbps in given.items() if mbps}
    mbps, usual_mbps = scenario.own_uplinks_mbps, 1e3 * network.terrestrial_rate_gbps
    phrases, others = [], []
    if network.terrestrial_rate_of == "connection":
        phrases.append(f"each connection {_format_range(_UPLINK, [usual_mbps])}")
        others += _scale_rates("the rate per connection", {_FIBRE_RATE: network.terrestrial_rate_gbps})
        if not uplinks:
            settings = [f"{committee_key(scenario, at)}.uplink_mbps=100" for at in range(len(scenario.committee))]
            others.append(Alternative("uplinks of 100 Mbit/s", settings, "The rate that the preset cardano assumes."))
    elif network.terrestrial_rate_of == "host" and not all(table.uplink_mbps for table in scenario.committee):
        uplinks = {_FIBRE_RATE: network.terrestrial_rate_gbps, **uplinks}
        mbps.append(usual_mbps)
    if uplinks:
        have_all = _FIBRE_RATE in uplinks or all(table.uplink_mbps for table in scenario.committee)
        phrases.append(f"{"each host's" if have_all else "some hosts'"} uplink {_format_range(_UPLINK, mbps)}")
        others += _scale_rates("the hosts' uplink", uplinks)
    return phrases, others


def _scale_rates(what: str, rates: Mapping[str, float | tuple[float, ...]]) -> list[Alternative]:
    def scaled(rate: float | tuple[float, ...], factor: float) -> str:
        if isinstance(rate, tuple):
            return f"[{','.join(scaled(each, factor) for each in rate)}]"
        return f"{factor * rate:.10g}"

    source = "Lines range from those of homes to those of data centres."
    return [
        Alternative(f"{name} {what}", [f"{key}={scaled(rate, factor)}" for key, rate in rates.items()], source)
        for name, factor in (("half", 0.5), ("ten times", 10))
    ]


def forwarding(scenario: Scenario) -> Assumption | None:
    network, key = scenario.network, "network.processing_us_per_hop"
    if network.processing_us_per_hop and not network.laboratory:  # over fibre too
        return Assumption(f"Each hop adds {network.processing_us_per_hop:,g} µs.", key)
    if not uses_satellites(scenario) or network.store_and_forward:  # the wait for a pass is far longer
        return None
    if network.isl_delay_us:
        none = Alternative("no delay per laser hop", ["network.isl_delay_us=0"], "What fits Starlink's filed shells.")
        return Assumption(f"Each laser hop adds {network.isl_delay_us:,g} µs.", "network.isl_delay_us", [none])
    slow = Alternative("1 ms per hop", [f"{key}=1000"], "A guess: we know of no published measurement.")
    return Assumption("Satellites forward packets without delay.", key, [slow])


def antennas(scenario: Scenario) -> Assumption | None:
    network, stations = scenario.network, scenario.ground_station
    if network.laboratory or not (scenario.shell and stations):
        return None
    unlimited = [index for index, station in enumerate(stations) if station.has_antenna and not station.antennas]
    others = []
    if network.gsl_policy != "all":
        others = [Alternative("unlimited antennas", ["network.gsl_policy=all"], "A gateway with many dishes.")]
    elif unlimited and network.bookings is None and not is_flown(shell.model_dump() for shell in scenario.shell):
        # Measurements reject the flown model with one antenna.
        each = [f"ground_station.{index}.antennas=1" for index in unlimited]
        others = [ONE_ANTENNA._replace(settings=each) if network.store_and_forward else ONE_ANTENNA]
    key = "ground_station.antennas" if network.gsl_policy == "all" else "network.gsl_policy"
    return Assumption(_describe_antennas(scenario), key, others if uses_ground_links(scenario) else ())


def access_delay(scenario: Scenario) -> Assumption | None:
    network, key = scenario.network, "network.access_preset"
    if not uses_ground_links(scenario) or network.store_and_forward:  # the wait for a pass is far longer
        return None
    if has_access_delay(scenario):
        source = "The least possible. Only Starlink has published its own."
        none = Alternative("no access delay", list(_without_access(scenario)), source)
        return Assumption("Ground links add an access delay to their propagation delay.", key, [none])
    source = 'The median round trip of 25.7 ms in "Starlink network update", July 2025.'
    starlink = Alternative("Starlink's access delay", [f"{key}=starlink_2025"], source)
    return Assumption("A ground link has only its propagation delay.", key, [starlink])


def _without_access(scenario: Scenario) -> Iterator[str]:
    stations = {at: station for at, station in enumerate(scenario.ground_station) if station.has_antenna}
    for key in STARLINK_ACCESS:
        own = {at: getattr(station, key) for at, station in stations.items()}
        yield from (f"ground_station.{at}.{key}=0" for at, time_ms in own.items() if time_ms)
        if None in own.values():
            yield f"network.{key}=0"


def dishes(scenario: Scenario) -> Assumption | None:
    own = {at: station for at, station in enumerate(scenario.ground_station) if station.dish}
    if not own:
        return None
    if good := [at for at, station in own.items() if station.dish == GOOD]:
        source = "LEONetEM's log of 2024 loses 0.5 s every 15 s."
        poor = Alternative("a poor dish link", [f"ground_station.{at}.dish={POOR}" for at in good], source)
        other = _with_retransmission(scenario, poor)
    else:
        source = "LeoCC's log only pauses, for 75 ms every 15 s."
        other = Alternative("a good dish link", [f"ground_station.{at}.dish={GOOD}" for at in own], source)
    if _may_end_within(scenario, _ONE_GAP_S):
        doubt = f"These runs last {_ONE_GAP_S:g} s, longer than the others, because a dish pauses only every 15 s."
        other = other._replace(settings=[*other.settings, f"duration_s={_ONE_GAP_S:g}"], doubt=doubt)
    number, targets = sum(not each.of_dish for each in scenario.fault), [f"gs/{each.name}" for each in own.values()]
    setting = f'fault.{number}={{kind="loss", rate={OTHER_LOSS}, target={json.dumps(targets, ensure_ascii=False)}}}'
    source = "LEONetEM's log of 2024, apart from its gaps. Little is known about this rate."
    lossy = _with_retransmission(scenario, Alternative("0.1 % loss at dishes", [setting], source, _UNDER_LOSS))
    others = [other, lossy] if has_connections(scenario) else [other]
    return Assumption(_describe_dishes(scenario), "ground_station.dish", others)


def handovers(scenario: Scenario) -> Assumption | None:
    network, key = scenario.network, "network.gsl_acquisition_s"
    if not uses_ground_links(scenario) or network.store_and_forward or math.isinf(network.reconfiguration_interval_s):
        return None
    if network.gsl_acquisition_s:
        text = f"A new ground link carries nothing for {label_of(key).value(network.gsl_acquisition_s)}."
        return Assumption(text, key, [Alternative("instant handovers", [f"{key}=0"], "Quorbit's default.")])
    source = "In LEONetEM's log of 2024, a poor Starlink dish loses packets for 0.5 s at each reconfiguration."
    slow = _with_retransmission(scenario, Alternative("handovers of 0.5 s", [f"{key}=0.5"], source))
    if _may_end_within(scenario, _SOME_HANDOVERS_S):
        doubt = f"These runs last {_SOME_HANDOVERS_S:g} s, longer than the others, so that they have handovers."
        slow = slow._replace(settings=[*slow.settings, f"duration_s={_SOME_HANDOVERS_S:g}"], doubt=doubt)
    first_s = network.grid_offset_s or network.reconfiguration_interval_s
    # Other links bridge a handover, and a dish has pauses of its own.
    one_each = network.gsl_policy != "all" and network.gsl_best == 1
    stations = [each for each in scenario.ground_station if each.has_antenna and not each.dish]
    is_cut_off = any(one_each or each.antennas == 1 for each in stations)
    may_matter = is_cut_off and (first_s < _SOME_HANDOVERS_S or not _may_end_within(scenario, first_s))
    return Assumption("A new ground link carries traffic at once.", key, [slow] if may_matter else [])


def _may_end_within(scenario: Scenario, time_s: float) -> bool:
    return scenario.duration_blocks is not None or scenario.duration_s < time_s


def duration_for_dishes_s(scenario: Scenario) -> float:
    """Return how long a run must be to have a pause of its dishes; 0 without any."""
    return _ONE_GAP_S if any(station.dish for station in scenario.ground_station) else 0.0


def duration_for_handovers_s(scenario: Scenario) -> float:
    """Return how long a run must be to show what its handovers cost; 0 if they cost nothing."""
    network = scenario.network
    if not network.gsl_acquisition_s or handovers(scenario) is None:
        return 0.0
    return _HANDOVER_INTERVALS * network.reconfiguration_interval_s + math.ceil(network.gsl_acquisition_s)


def _with_retransmission(scenario: Scenario, lossy: Alternative) -> Alternative:
    """Add TCP to an alternative that loses packets, if nothing else would send them again. Its name then says so."""
    if scenario.network.transport.rules is not None or not has_connections(scenario):
        return lossy
    settings = [*lossy.settings, *TUNED_TCP.settings, *_keep_model(scenario)]
    return lossy._replace(name=f"{lossy.name} over tuned TCP", settings=settings)


def _keep_model(scenario: Scenario) -> list[str]:
    """Return the setting that keeps the model of a scenario without a transport, to which TCP would add queues."""
    return [f"network.model={scenario.network.model}"] if is_derived(scenario, MODEL) else []


def passes(scenario: Scenario) -> Assumption | None:
    file = scenario.network.bookings
    if file is None:
        return None
    return Assumption(f"Only the passes booked in {describe_files(file, short=True)} are used.", "network.bookings")


def queues(scenario: Scenario) -> Assumption | None:
    network = scenario.network
    if network.laboratory:
        return Assumption(_describe_queues(scenario), "network.store_and_forward") if network.contact_file else None
    queued = has_queues(scenario) or network.store_and_forward
    others = [QUEUES]
    if allows_full_model(scenario):
        full = QUEUES._replace(settings=full_model_settings(scenario))
        others = [full._replace(name=TCP_AND_QUEUES), QUEUES] if network.transport.rules is None else [full]
    return Assumption(_describe_queues(scenario), "network.model", () if queued else others)


def full_model_settings(scenario: Scenario) -> list[str]:
    """Return the settings that add queues, and warm TCP if there is no transport. A transport stays as it is."""
    transport, model = scenario.network.transport, "network.model=full"
    if transport.rules is not None:
        return [model, *_keep_tuning(scenario)]
    # The model would report a written "none", and obey a written `warm = false`.
    are_against = (is_given(scenario, TRANSPORT_KIND), not transport.warm)
    return [model, *compress(_TCP, are_against)]


def _keep_tuning(scenario: Scenario) -> list[str]:
    """Return the setting that keeps the tuned TCP of a host's rate, which another key or model would make Linux's."""
    return [NO_RESTART] if is_derived(scenario, (*TRANSPORT, "restart_after_idle")) else []


def connections(scenario: Scenario) -> Assumption:
    transport = scenario.network.transport
    others = []
    if transport.rules is None:
        kept = _keep_model(scenario)
        others = [each._replace(settings=[*each.settings, *kept]) for each in (DEFAULT_TCP, TUNED_TCP)]
    elif transport.kind == "tcp" and transport.control != "bbr":
        restart = DEFAULT_TCP._replace(settings=["network.transport.restart_after_idle=true"])
        others = [TUNED_TCP._replace(settings=[NO_RESTART]) if transport.restart_after_idle else restart]
    if transport.rules is not None and not transport.warm:
        others.append(Alternative("warm connections", _TCP[1:], "A chain that has run for a long time."))
    elif transport.rules is not None and scenario.real_chain is not None:
        others.append(Alternative("new connections", ["network.transport.warm=false"], "Real peers come and go."))
    if transport.rules is not None and cuts_links(scenario):
        others += _other_redialling(transport.give_up_s or least_give_up_s(scenario), _keep_tuning(scenario))
    return Assumption(_describe_transport(scenario), "network.transport", others * has_connections(scenario))


def _other_redialling(give_up_s: float, kept: Sequence[str]) -> Iterator[Alternative]:
    key = "network.transport.give_up_s"
    if give_up_s > ETCD_GIVE_UP_S:
        source = f"etcd drops a connection after {ETCD_GIVE_UP_S} s of silence, and dials again."
        yield Alternative("quick redialling", [f"{key}={ETCD_GIVE_UP_S}", *kept], source)
    if give_up_s < math.inf:
        source = "A bare socket of Linux retransmits for about 15 minutes."
        yield Alternative("no redialling", [f"{key}=inf", *kept], source)


def packet_loss(scenario: Scenario) -> Assumption:
    network = scenario.network
    ideal = network.transport.rules is None
    if network.loss:
        text = f"{label_of('network.loss').value(network.loss)} of all {'messages' if ideal else 'packets'} are lost."
        return Assumption(text, "network.loss", [Alternative("no loss", ["network.loss=0"], "Quorbit's default.")])
    source = "The lowest rate at which the transport model was compared with Linux."
    lossy = _with_retransmission(
        scenario, Alternative("0.1 % packet loss", ["network.loss=0.001"], source, _UNDER_LOSS)
    )
    return Assumption("Nothing is lost at random.", "network.loss", [lossy] if has_connections(scenario) else [])


def phasing(scenario: Scenario) -> Assumption | None:
    shells = {at: each for at, each in enumerate(scenario.shell) if isinstance(each, Walker) and each.planes > 1}
    if not shells or not uses_satellites(scenario):
        return None
    other = {at: each.planes // 2 if each.phasing != each.planes // 2 else 0 for at, each in shells.items()}
    source = "Half the number of planes, or else 0. Neighbouring planes are then shifted by half a slot, or not at all."
    half = Alternative("another phasing", [f"shell.{at}.phasing={value}" for at, value in other.items()], source)
    text = f"Neighbouring planes have a phasing of {' or '.join(sorted({str(s.phasing) for s in shells.values()}))}."
    alternatives = [half] if scenario.network.bookings is None else []  # bookings follow the orbits
    return Assumption(text, "shell.phasing", alternatives)


def laser_layout(scenario: Scenario) -> Assumption | None:
    linked = {at: shell for at, shell in enumerate(scenario.shell) if shell.isl != "none"}
    if not linked or not uses_satellites(scenario):
        return None
    terminals, key = scenario.network.isl_terminals, "network.isl_terminals"
    rings = {at: shell for at, shell in linked.items() if isinstance(shell, WalkerDelta) and shell.planes > 2}
    closed = [at for at, shell in rings.items() if shell.seam == "closed" and shell.isl in ("plus_grid", "strides")]
    others = []
    if any(not isinstance(shell, Walker) or shell.planes > 1 for shell in linked.values()):
        fewer = Alternative("three lasers per satellite", [f"{key}=3"], "SpaceX says that Starlink has three.")
        more = Alternative("four lasers per satellite", [f"{key}=4"], "The +Grid that most studies assume.")
        others.append(more if terminals and terminals < 4 else fewer)
    if closed:
        source = "No links join the last plane and the first, as in a shell that is still being built."
        others.append(Alternative("an open seam", [f"shell.{at}.seam=open" for at in closed], source))
    label = label_of("shell.isl")
    layouts = " or ".join(dict.fromkeys(f'"{label.value(shell.isl)}"' for shell in linked.values()))
    limit = f", with at most {terminals} terminals per satellite" if terminals else ""
    return Assumption(f"The layout of the links between satellites is {layouts}{limit}.", "shell.isl", others)


def polar_links(scenario: Scenario) -> Assumption | None:
    polar = {at: shell.polar_cutoff_deg for at, shell in enumerate(scenario.shell) if _links_polar_planes(shell)}
    if not polar or not uses_satellites(scenario):
        return None
    key = "shell.polar_cutoff_deg"
    if uncut := [at for at, cutoff_deg in polar.items() if cutoff_deg in (None, 90)]:
        source = "The latitude at which ns-2's model of Iridium (sat-iridium.tcl) switches these links off."
        cut = Alternative("a polar cut-off at 60°", [f"shell.{at}.polar_cutoff_deg=60" for at in uncut], source)
        return Assumption("Links between planes stay on over the poles.", key, [cut])
    kept = Alternative("no polar cut-off", [f"shell.{at}.polar_cutoff_deg=90" for at in polar], "Quorbit's default.")
    latitudes = _format_range(key, filter(None, polar.values()))
    return Assumption(f"Links between planes are off beyond a latitude of {latitudes}.", key, [kept])


def _links_polar_planes(shell: Shell) -> bool:
    """Return True for a polar Walker shell with links between its planes. Element sets take no cut-off."""
    if not isinstance(shell, Walker) or shell.planes < 2 or shell.isl in ("none", "ring"):
        return False
    if shell.isl == "strides" and not shell.cross_plane_strides:
        return False
    return isinstance(shell.inclination_deg, str) or abs(shell.inclination_deg - 90) <= _POLAR_WITHIN_DEG


def other_shells(scenario: Scenario) -> Assumption | None:
    if not uses_satellites(scenario) or all(shell.isl == "none" for shell in scenario.shell):
        return None
    shell, *more = scenario.shell
    if more:
        apart = [f"shell.{at}.links_to=[]" for at, each in enumerate(scenario.shell) if each.links_to]
        if not apart:
            return None
        source = "Operators do not publish whether their shells are linked."
        others = [Alternative("no links between shells", apart, source)]
        return Assumption("Messages may cross from one shell to another.", "shell.links_to", others)
    if (system := find_larger_system(shell.model_dump())) is None:
        return None
    # The system's first shell takes the place of the scenario's, so what differs from it is set again.
    known = WalkerDelta.model_validate(CONSTELLATIONS[system].shell_tables()[0]).model_dump(mode="json")
    own = {key: value for key, value in shell.model_dump(mode="json").items() if value != known[key] and key != "name"}
    settings = [
        *_name_constellation(scenario, system),
        *(f"shell.0.{key}={json.dumps(value)}" for key, value in own.items()),
    ]
    whole = Alternative(
        "the system's other shells", settings, f"{CONSTELLATION_TITLES[system]}: each links to the first."
    )
    return Assumption(f"The other shells of {CONSTELLATION_TITLES[system]} are absent.", "constellation", [whole])


def starlink_model(scenario: Scenario) -> Assumption | None:
    if not uses_satellites(scenario) or any(shell.isl == "none" for shell in scenario.shell):
        return None
    source = "It matches Starlink's published round trips about as well as the other model."
    shells = [shell.model_dump() for shell in scenario.shell]
    if is_flown(shells):
        settings = [*_name_constellation(scenario, "starlink"), "network.isl_delay_us=0"]
        filed = Alternative("Starlink as filed", settings, source)
        return Assumption("Starlink is modelled by its element sets of August 2026.", "constellation", [filed])
    if not all(map(is_starlink, shells)):
        return None
    flown = Alternative("Starlink as flown in 2026", _name_constellation(scenario, "starlink_2026"), source)
    return Assumption("Starlink is modelled as it was filed in 2020, not as it flies.", "constellation", [flown])


def _name_constellation(scenario: Scenario, name: str) -> list[str]:
    """Return the settings that change only the satellites. The name alone would also bring an access delay."""
    network = scenario.network
    lacks_access = uses_ground_links(scenario) and not (network.access_delay_ms or network.access_jitter_ms)
    return [f"constellation={name}", *(_NO_ACCESS if lacks_access else ())]


def _describe_antennas(scenario: Scenario) -> str:
    network = scenario.network
    most = math.inf if network.gsl_policy == "all" else network.gsl_best
    stations = [station for station in scenario.ground_station if station.has_antenna]
    limits = sorted({min(most, station.antennas or most) for station in stations})
    if not limits or math.isinf(limits[0]):
        which = "in view" if network.bookings is None else "that are booked"
        return f"Each ground station links to all satellites {which} at once, as if it had unlimited antennas."
    count = " or ".join(str(limit) for limit in limits if not math.isinf(limit))
    text = f"Each ground station links to at most {count} of the satellites in view at once."
    if math.isinf(limits[-1]):
        text = f"Some ground stations link to at most {count} of the satellites in view at once, and the others to all."
    if setups_s := [station.setup_s for station in stations if station.setup_s]:
        text += f" An antenna needs {_format_range('ground_station.setup_s', setups_s)} between passes."
    return text


def _describe_dishes(scenario: Scenario) -> str:
    kinds = {station.dish for station in scenario.ground_station}
    if POOR not in kinds:
        text = "Dishes pause every 15 s, and lose nothing."
    elif GOOD in kinds:
        text = "Dishes pause every 15 s, and the poor ones lose half a second each time."
    else:
        text = "Dishes lose half a second every 15 s."
    reached = any(fault.of_dish and fault.begin_s < scenario.duration_s for fault in scenario.fault)
    return text if reached else f"{text} This run ends before the first pause."


def _describe_queues(scenario: Scenario) -> str:
    network = scenario.network
    if network.store_and_forward:
        return "A message without a route is stored until the next contact."
    if has_queues(scenario):
        return "Messages queue at every link on their route."
    if network.isl_busy:
        return f"Messages wait only for other traffic, which occupies links {100 * network.isl_busy:g} % of the time."
    if network.limits_hosts and network.terrestrial_rate_of == "connection":
        return "The connections of one sender share only its uplink, if it has one. Messages do not queue at links."
    if network.transport.rules is not None:
        return (
            "Connections that leave a sender over the same link share its rate. Messages do not queue at later links."
        )
    return "Messages do not queue at links, so several messages can each use a link's full rate."


def _describe_transport(scenario: Scenario) -> str:
    transport = scenario.network.transport
    if transport.kind == "udp":
        return "UDP: a host's copies leave one after another, without handshakes, slow start or retransmissions."
    if transport.kind == "none":
        network = "lost messages stay lost" if scenario.network.loss else "the network is ideal"
        return f"None: {network}, without handshakes, slow start or retransmissions."
    kind, control = (label_of(f"network.transport.{key}").value(getattr(transport, key)) for key in ("kind", "control"))
    restarts = transport.kind == "tcp" and transport.control != "bbr" and transport.restart_after_idle
    start = "warm, as after long use" if transport.warm else "cold, with a handshake"
    idle = "return to slow start" if restarts else "keep their windows"
    text = f"{kind} with {control}. Connections start {start}. Idle connections {idle}."
    give_up_s = transport.give_up_s
    if give_up_s is None:
        default = f"{least_give_up_s(scenario):g} s, or {GIVE_UP_ROUND_TRIPS} round trips if that is longer"
        return f"{text} Silent ones are replaced after {default}." if cuts_links(scenario) else text
    if give_up_s < math.inf:
        return f"{text} Silent ones are replaced after {give_up_s:g} s."
    return f"{text} Those that are cut off wait for their next retransmission." if cuts_links(scenario) else text


def _format_range(key: str, values: Iterable[float]) -> str:
    """Format the range of `values` as "smallest to largest", in the unit of the scenario `key`."""
    label, ordered = label_of(key), sorted(values)
    if ordered[0] == ordered[-1] or math.isinf(ordered[0]):
        return label.value(ordered[0])
    return f"{label.number(ordered[0])} to {label.value(ordered[-1])}"
