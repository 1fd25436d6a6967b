// The time axis of one block: maps times to positions from 0 to 1, and chooses the tick labels.

// A pause longer than this share of the axis is drawn as a gap of this width. A longest chain, for example, spreads its
// blocks quickly but finalises them much later.
const LONG_PAUSE = 0.7, GAP = 0.08;
// Padding after the last time and on both sides of a gap, as a share of the time shown.
const MARGIN = 0.04;
// Minimum distance between two ticks of one piece, and the largest position of the last tick.
const APART = 0.2, LAST = 0.93;
// The width of a label's character, as a share of the axis on a narrow phone.
const LETTER = 0.026;

// Build the axis for sorted times in ms. `knots` pairs times with positions; every second interval between them is a
// gap.
function axisOf(times_ms) {
  const stops = [0, ...times_ms], pauses = stops.slice(1).map((end, index) => [stops[index], end]);
  pauses.sort((one, other) => other[1] - other[0] - (one[1] - one[0]));
  const gaps = [];
  let shown_ms = stops[stops.length - 1] || 1;
  for (const [begin, end] of pauses) {
    if (end - begin < LONG_PAUSE * shown_ms || shown_ms - (end - begin) < 1e-3) break;
    gaps.push([begin, end]);
    shown_ms -= end - begin;
  }
  const margin_ms = MARGIN * shown_ms, end_ms = (stops[stops.length - 1] || 1) + margin_ms;
  gaps.sort((one, other) => one[0] - other[0]);
  const share = (1 - GAP * gaps.length) / ((1 + MARGIN + 2 * MARGIN * gaps.length) * shown_ms), knots = [[0, 0]];
  for (const [begin, end] of gaps) {
    const [from_ms, from] = knots[knots.length - 1], place = from + share * (begin + margin_ms - from_ms);
    knots.push([begin + margin_ms, place], [end - margin_ms, place + GAP]);
  }
  return { end_ms, knots: [...knots, [end_ms, 1]] };
}

const placeOf = ({ knots }, ms) => between(knots, ms, 0, 1);
const msAt = ({ knots }, place) => between(knots, place, 1, 0);

// Interpolate between the knots, from time to position or from position to time.
function between(knots, value, known, wanted) {
  const next = Math.max(1, knots.findIndex((knot) => value <= knot[known])), one = knots[next - 1], other = knots[next];
  const share = (value - one[known]) / (other[known] - one[known]);
  return one[wanted] + Math.min(1, Math.max(0, share)) * (other[wanted] - one[wanted]);
}

const piecesOf = ({ knots }, first) => knots.slice(1).map((knot, index) => [knots[index], knot]).filter((_, index) => index % 2 === first);
const gapsOf = (axis) => piecesOf(axis, 1);
// The end of the piece that contains a time. Each piece has its own unit: a block spreads in ms, and is final in minutes.
const pieceEndMs = (axis, ms) => axis.knots.slice(1).find(([end_ms]) => ms <= end_ms)?.[0] ?? axis.end_ms;

// Return round tick times with their positions and labels, in descending order, with ticks on both sides of each gap.
function ticksOf(axis) {
  const ticks = [], pieces = piecesOf(axis, 0);
  const shown_ms = pieces.reduce((sum, [[from], [to]]) => sum + to - from, 0);
  for (const [[from_ms], [to_ms]] of pieces.reverse()) {
    const [unit_ms, unit] = unitOf(to_ms), least = (shown_ms / unit_ms) * APART;
    const power = 10 ** Math.floor(Math.log10(least));
    const step = [1, 2, 5, 10].map((digit) => digit * power).find((each) => each >= least);
    const here = multiples(from_ms / unit_ms, to_ms / unit_ms, step).reverse();
    for (const value of here) {
      const text = value ? value.toLocaleString("en", { maximumFractionDigits: 6 }) + SPACE + unit : "0";
      const tick = tickAt(placeOf(axis, value * unit_ms), text), next = ticks[ticks.length - 1];
      const isTooLate = tick.place > LAST && ticks.length + here.length > 1;
      const isCrowded = next && tick.to + LETTER > next.from;
      if (!isTooLate && !isCrowded) ticks.push(tick);
    }
  }
  return ticks;
}

// Return a tick with the positions between which its label lies: centred below it, but within the axis.
function tickAt(place, text) {
  const width = LETTER * text.length, from = Math.max(0, Math.min(place - width / 2, 1 - width));
  return { place, text, from, to: from + width };
}

// Return the multiples of a step between two numbers, using a smaller step if there are none.
function multiples(from, to, step) {
  const first = Math.ceil(from / step), count = Math.floor(to / step) - first + 1;
  if (count < 1) return multiples(from, to, step / 10);
  return Array.from({ length: count }, (_, index) => (first + index) * step);
}
