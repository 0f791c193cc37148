// API parameters of the explore page, as pure functions of its state and the current time.
import { literally } from '../../flame/flame_data.js';
import { formatSelector, including, parseSelector } from '../../lib/selector.js';
import { isRelative, resolve, selectedRange } from '../../lib/time_range.js';
import { ALL_ORIGINS, originsOf } from '../../query/origins.js';

export const FIRST_NODES = 65536;
const ALL_NODES = 1048576;
const SPARK_POINTS = 40;
const MAX_GROUPS = 50;
const MAX_FUNCTIONS = 10_000;
const HOUR_MS = 3_600_000;
const REFRESHES = ['10', '30', '60', '300']; // the intervals that the page offers, in seconds

export const DEFAULTS = {
  query: '',
  type: '',
  from: 'now-1h',
  until: 'now',
  sel: '',
  group: '',
  chart: 'bars',
  view: 'both',
  q: '',
  fn: '',
  steps: '',
  direction: 'icicle',
  colour: 'package',
  profile: '',
  span: '',
  trace: '',
  per: '',
  nodes: '',
  refresh: '',
  metric: '',
  band: '',
  ...ALL_ORIGINS,
  across: '',
  columns: [],
  measure: 'total',
};

/** The outer range, {from, until} in milliseconds. */
export const rangeOf = (values, nowMs) => resolve(values, nowMs);

/** The range of the graph: the selection, even if the outer range has moved past it, or else the outer range. */
export const countedRange = (values, nowMs) => selectedRange(values.sel) ?? rangeOf(values, nowMs);

/**
 * A page state whose outer range contains the selection. If necessary, the range is shifted without changing its
 * length.
 */
export function aroundSelection(values, nowMs) {
  const selected = selectedRange(values.sel),
    { from, until } = rangeOf(values, nowMs);
  if (!selected || (from <= selected.from && selected.until <= until)) return {};
  const length = Math.max(until - from, selected.until - selected.from);
  const start = Math.round(
    Math.max(0, Math.min((selected.from + selected.until - length) / 2, Math.max(nowMs, selected.until) - length)),
  );
  return { from: String(start), until: String(start + length) };
}

/** The page state with absolute times, which shows the same data whenever it is opened. */
export function fixedTimes(values, nowMs) {
  const { from, until } = rangeOf(values, nowMs);
  return { from: String(from), until: String(until), refresh: '', ...aroundSelection(values, nowMs) };
}

export const selectionOf = (values) => ({ query: values.query || '{}', profile_type: values.type });

/** The refresh interval in seconds; 0 means no refresh, as for an absolute range. */
export const refreshSeconds = (values) =>
  REFRESHES.includes(values.refresh) && isRelative(values) ? Number(values.refresh) : 0;

/** What the heatmap counts; empty if the chart is not a heatmap. */
const countedBy = ({ chart }) => (chart === 'spans' ? 'span' : chart === 'profiles' ? 'individual' : '');

/**
 * The inclusive value range selected in the heatmap; `most` is null if unbounded. Null without a selection or heatmap.
 */
export function bandOf(values) {
  const [, least, most] = /^(\d+)-(\d*)$/.exec(values.band) ?? [];
  return least && countedBy(values) ? { least: Number(least), most: most ? Number(most) : null } : null;
}

/** Parameters of the graph, restricted to the selected profile, span, trace or heatmap area, if any. */
export function graphParameters(values, nowMs) {
  const band = bandOf(values);
  return {
    ...countedRange(values, nowMs),
    ...selectionOf(values),
    max_nodes: values.nodes === 'all' ? ALL_NODES : FIRST_NODES,
    profile_id: values.profile.split(',').filter(Boolean),
    span: values.span,
    trace: values.trace,
    ...originsOf(values),
    ...(band && { min_value: band.least, max_value: band.most, counted: countedBy(values) }),
  };
}

/** The trace id in a text that is one, or is a W3C traceparent header; otherwise empty. */
export const traceOf = (text) =>
  /^(?:00-)?((?:[0-9a-f]{16}){1,2})(?:-[0-9a-f]{16}-[0-9a-f]{2})?$/i.exec(text)?.[1].toLowerCase() ?? '';

/** Parameters of the function table, for the same profiles as the graph. */
export const topParameters = (values, nowMs) => ({
  ...graphParameters(values, nowMs),
  max_nodes: '',
  limit: MAX_FUNCTIONS,
});

/**
 * Parameters for the source locations of functions. Only the last hour: locations rarely change, and long ranges are
 * slow.
 */
export function placesParameters(values, nowMs) {
  const { from, until } = countedRange(values, nowMs);
  return { ...selectionOf(values), from: Math.max(from, until - HOUR_MS), until };
}

/** Parameters of the list of services with their profile types. */
export const servicesParameters = (values, nowMs) => ({
  ...rangeOf(values, nowMs),
  labels: 'service_name,__profile_type__',
});

/**
 * The chart's request, as [path, parameters].
 * @returns {[string, Record<string, any>]} the path and the parameters
 */
export function chartRequest(values, nowMs) {
  const common = { ...rangeOf(values, nowMs), ...selectionOf(values) };
  if (countedBy(values)) return ['/api/v1/heatmap', { ...common, counted: countedBy(values) }];
  return ['/api/v1/timeline', { ...common, group_by: values.group, limit: values.group ? MAX_GROUPS : '' }];
}

/** Parameters of the sparklines in the service list. */
export function linesParameters(values, nowMs) {
  const { from, until } = rangeOf(values, nowMs);
  const step = `${Math.max(1, Math.ceil((until - from) / SPARK_POINTS / 1000))}s`;
  return { from, until, profile_type: values.type, query: '{}', group_by: 'service_name', step };
}

/** The query for one group of the timeline. */
export function groupQuery(values, value) {
  return formatSelector(including(parseSelector(values.query || '{}') ?? [], values.group, value));
}

/** The diff page state that compares two queries over the selection; its timeline shows the whole range. */
export function comparison(values, nowMs, left, right) {
  const { from, until } = countedRange(values, nowMs);
  return {
    type: values.type,
    ...originsOf(values),
    ...rangeOf(values, nowMs),
    left_query: left,
    left_from: from,
    left_until: until,
    right_query: right,
    right_from: from,
    right_until: until,
  };
}

/** The diff page state that compares the current range with the preceding one and searches for `name`. */
export function comparisonWithBefore(values, nowMs, name) {
  const { from, until } = countedRange(values, nowMs);
  const { query } = selectionOf(values);
  const before = from - (until - from);
  return {
    ...comparison(values, nowMs, query, query),
    from: before,
    until,
    left_from: before,
    left_until: from,
    q: literally(name),
  };
}

/**
 * Shift or widen the range: `step` -1 is the previous range, 1 the next, and 0 doubles the length. Never ends after
 * now.
 */
export function movedRange(values, nowMs, step) {
  const { from, until } = rangeOf(values, nowMs);
  const length = until - from;
  const [first, last] = step ? [from + step * length, until + step * length] : [from - length / 2, until + length / 2];
  const late = Math.max(0, last - Math.max(until, nowMs));
  return { from: String(Math.round(first - (step ? late : 0))), until: String(Math.round(last - late)) };
}
