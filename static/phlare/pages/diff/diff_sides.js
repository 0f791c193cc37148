// The two sides of a diff, each a query with a time range. Times are in the API's format: Unix milliseconds, `now`, or
// `now-` and a duration. A is the left side, the baseline; B is the right side.

import { formatSelector, including, parseSelector } from '../../lib/selector.js';
import { UNITS, parsePageTime, parseTime, moves, noTime, toField } from '../../lib/time_range.js';
import { originsOf } from '../../query/origins.js';

export const SIDES = ['left', 'right'];
export const NAME_OF = { left: 'A', right: 'B' };

/** The page state fields of both sides, without and with the times of the timeline. */
export const FIELDS = SIDES.flatMap((side) => [`${side}_query`, `${side}_from`, `${side}_until`]);
export const TIMES = ['from', 'until', ...FIELDS.filter((name) => !name.endsWith('query'))];

const SPLIT_MIN_MS = 1000;

/** Convert user input to an API time; dates are in the page's time zone. Empty if the input is invalid. */
export function parseTimeField(text) {
  if (moves(text)) return text.trim();
  const ms = parsePageTime(text, Date.now());
  return Number.isNaN(ms) ? '' : String(ms);
}

/** Format an API time for display: a date in the page's time zone unless it is relative. */
export const formatTimeField = (text) => (/^\d{12,14}$/.test(text) ? toField(Number(text)).replace('T', ' ') : text);

/** `now-` and the duration in the largest unit that gives a whole number; `now` for zero. */
export function ago(milliseconds) {
  const whole = Math.max(0, Math.round(milliseconds / 1000)) * 1000;
  if (!whole) return 'now';
  const unit = ['d', 'h', 'm', 's'].find((symbol) => whole % UNITS[symbol] === 0);
  return `now-${whole / UNITS[unit]}${unit}`;
}

/** Subtract `milliseconds` from a time. A relative time stays relative. */
export function earlier(text, milliseconds, nowMs) {
  const ms = parseTime(text, nowMs);
  return moves(text) ? ago(nowMs - ms + milliseconds) : String(ms - milliseconds);
}

/** Length of B's range, at least a second. */
function lengthMs(state, nowMs) {
  return Math.max(SPLIT_MIN_MS, parseTime(state.right_until, nowMs) - parseTime(state.right_from, nowMs));
}

/** The state change that sets A to B shifted back by `distanceMs`; `from` and `until` are set to cover both sides. */
function before(state, distanceMs, nowMs) {
  const left_from = earlier(state.right_from, distanceMs, nowMs),
    left_until = earlier(state.right_until, distanceMs, nowMs);
  return { left_query: state.right_query, left_from, left_until, from: left_from, until: state.right_until };
}

export const PRESETS = {
  previous: (state, nowMs) => before(state, lengthMs(state, nowMs), nowMs),
  yesterday: (state, nowMs) => before(state, UNITS.d, nowMs),
  'last-week': (state, nowMs) => before(state, UNITS.w, nowMs),
};

/** The state change that compares the time before and after `cutMs`. */
export function splitAt(state, cutMs, nowMs) {
  const from = parseTime(state.from, nowMs),
    until = parseTime(state.until, nowMs);
  const at = Math.round(Math.min(until - SPLIT_MIN_MS, Math.max(from + SPLIT_MIN_MS, cutMs)));
  return {
    left_query: state.right_query,
    left_from: state.from,
    left_until: String(at),
    right_from: String(at),
    right_until: state.until,
  };
}

/** The state change that swaps the sides. */
export function swapSides(state) {
  return Object.fromEntries(FIELDS.map((name, at) => [name, state[FIELDS[(at + FIELDS.length / 2) % FIELDS.length]]]));
}

/** The matchers of a query. A profile type in front of the braces is dropped. */
const matchersOf = (query) => parseSelector(query.slice(query.indexOf('{'))) ?? [];

/** A selector that requires this value of a label. */
export const withLabel = (query, name, value) => formatSelector(including(matchersOf(query), name, value));

/** A selector that allows every value of a label. */
export const withoutLabel = (query, name) =>
  formatSelector(matchersOf(query).filter((matcher) => matcher.name !== name));

/** The state change that compares two values of one label within B, so that the sides differ in nothing else. */
export const compareLabelValues = (state, name, left, right) => ({
  left_query: withLabel(state.right_query, name, left),
  right_query: withLabel(state.right_query, name, right),
  left_from: state.right_from,
  left_until: state.right_until,
});

/**
 * Apply a change of one side to the other side too. The other side gets the same labels and the same length, and its
 * range is shifted by the same amount. A change of both sides, or of neither, is returned unchanged.
 */
export function mirrorChanges(state, changes, nowMs) {
  const touched = SIDES.filter((side) => Object.keys(changes).some((name) => name.startsWith(`${side}_`)));
  if (touched.length !== 1) return changes;
  const [side] = touched;
  const other = SIDES.find((candidate) => candidate !== side);
  const carried = { ...changes };
  if (`${side}_query` in changes) carried[`${other}_query`] = changes[`${side}_query`];
  if (`${side}_from` in changes || `${side}_until` in changes) {
    const after = { ...state, ...changes };
    const [from, until] = ['from', 'until'].map((edge) => parseTime(after[`${side}_${edge}`], nowMs));
    const distance = parseTime(state[`${side}_from`], nowMs) - parseTime(state[`${other}_from`], nowMs);
    if (Number.isNaN(from + until + distance)) return carried;
    carried[`${other}_from`] = earlier(after[`${side}_from`], distance, nowMs);
    carried[`${other}_until`] = earlier(after[`${side}_until`], distance, nowMs);
  }
  return carried;
}

/** The state with all times resolved, so that several requests use the same "now". */
export function resolveTimes(state, nowMs) {
  return { ...state, ...Object.fromEntries(TIMES.map((name) => [name, String(parseTime(state[name], nowMs))])) };
}

/** Parameters of the API for both sides. */
export const sideParameters = (state) => ({
  ...Object.fromEntries(FIELDS.map((name) => [name, state[name]])),
  profile_type: state.type,
});

/** Parameters of the explore page for one side. */
export const exploreParameters = (state, side) => ({
  type: state.type,
  query: state[`${side}_query`],
  from: state[`${side}_from`],
  until: state[`${side}_until`],
  q: state.q,
  ...originsOf(state),
});

/** The explore page state for a comparison: B's query, over a range that covers both sides. */
export function comparedAs({ type, ...state }, nowMs) {
  const times = TIMES.map((name) => state[name]).sort((a, b) => parseTime(a, nowMs) - parseTime(b, nowMs));
  return { query: state.right_query, type, from: times[0], until: times.at(-1) };
}

/** The error message for an invalid time range; empty if both ranges are valid. */
export function rangeError(state, nowMs) {
  for (const side of SIDES) {
    const [from, until] = ['from', 'until'].map((edge) => parseTime(state[`${side}_${edge}`], nowMs));
    if (Number.isNaN(from)) return noTime(state[`${side}_from`], `start of ${NAME_OF[side]}`);
    if (Number.isNaN(until)) return noTime(state[`${side}_until`], `end of ${NAME_OF[side]}`);
    if (from > until) return `The end time of ${NAME_OF[side]} is before its start time.`;
  }
  return '';
}
