// API parameters of the explore page, as pure functions of its state and the current time.
import { queryOf, serviceOf } from './explore_data.js';
import { literally } from './flame_data.js';
import { ALL_ORIGINS, originsOf } from './origins.js';
import { formatSelector, including, parseSelector } from './selector.js';
import { isRelative, resolve, selectedRange } from './time_range.js';

export const FIRST_NODES = 65536;
const ALL_NODES = 1048576;
const SPARK_POINTS = 40;
const MOST_GROUPS = 50;
const MOST_FUNCTIONS = 10_000;
const MOST_LINES = 40;
const HOUR_MS = 3_600_000;
const HISTORY_MS = 30 * 24 * HOUR_MS;
const REFRESHES = ['10', '30', '60', '300']; // seconds, as the page offers them

export const DEFAULTS = {
  query: '', type: '', from: 'now-1h', until: 'now', sel: '', group: '', chart: 'bars', view: 'both', q: '', fn: '', steps: '',
  direction: 'icicle', colour: 'package', profile: '', span: '', nodes: '', refresh: '', metric: '', band: '', ...ALL_ORIGINS,
  across: '', columns: [], measure: 'total',
};

/** The outer range, {from, until} in milliseconds. */
export const rangeOf = (values, nowMs) => resolve(values, nowMs);

/** The range that counts for the graph: what is selected, wherever the outer range has gone meanwhile, or all. */
export const countedRange = (values, nowMs) => selectedRange(values.sel) ?? rangeOf(values, nowMs);

/** State of the page whose outer range has the whole selection: one that time has left behind gets a range as long around it. */
export function aroundSelection(values, nowMs) {
  const selected = selectedRange(values.sel), { from, until } = rangeOf(values, nowMs);
  if (!selected || (from <= selected.from && selected.until <= until)) return {};
  const length = Math.max(until - from, selected.until - selected.from);
  const start = Math.round(Math.max(0, Math.min((selected.from + selected.until - length) / 2, Math.max(nowMs, selected.until) - length)));
  return { from: String(start), until: String(start + length) };
}

/** State of the page that shows the same data whenever it is opened. */
export function fixedTimes(values, nowMs) {
  const { from, until } = rangeOf(values, nowMs);
  return { from: String(from), until: String(until), refresh: '', ...aroundSelection(values, nowMs) };
}

export const selectionOf = (values) => ({ query: values.query || '{}', profile_type: values.type });

/** Seconds after which the page asks again; 0 = never, as for a range that does not move. */
export const refreshSeconds = (values) => (REFRESHES.includes(values.refresh) && isRelative(values) ? Number(values.refresh) : 0);

/** What the heatmap counts; empty where the chart is none. */
const countedBy = ({ chart }) => (chart === 'spans' ? 'span' : chart === 'profiles' ? 'individual' : '');

/** The values that are selected in the heatmap, both ends included, `most` null for no end. Null without any, or without a heatmap. */
export function bandOf(values) {
  const [, least, most] = /^(\d+)-(\d*)$/.exec(values.band) ?? [];
  return least && countedBy(values) ? { least: Number(least), most: most ? Number(most) : null } : null;
}

/** Parameters of the graph: one profile or one span where one was picked, or those of an area of the heatmap. */
export function graphParameters(values, nowMs) {
  const band = bandOf(values);
  return {
    ...countedRange(values, nowMs), ...selectionOf(values), max_nodes: values.nodes === 'all' ? ALL_NODES : FIRST_NODES,
    profile_id: values.profile, span: values.span, ...originsOf(values),
    ...(band && { min_value: band.least, max_value: band.most, counted: countedBy(values) }),
  };
}

/** Parameters of the table of functions of the same profiles. */
export const topParameters = (values, nowMs) => ({ ...graphParameters(values, nowMs), max_nodes: '', limit: MOST_FUNCTIONS });

/** Parameters of the lines of a function in the same profiles. */
export const functionParameters = (values, nowMs, name) => ({ ...graphParameters(values, nowMs), ...ALL_ORIGINS, max_nodes: '', limit: MOST_LINES, function: name });

/** Parameters of the files and lines of functions: those of the last hour, for they are seldom others, and long ranges take long. */
export function placesParameters(values, nowMs) {
  const { from, until } = countedRange(values, nowMs);
  return { ...selectionOf(values), from: Math.max(from, until - HOUR_MS), until };
}

/** Parameters of the list of services with their profile types. */
export const servicesParameters = (values, nowMs) => ({ ...rangeOf(values, nowMs), labels: 'service_name,__profile_type__' });

/** Parameters of the history of a function, the same for an hour; null where no single service is looked at, which would take long. */
export function historyParameters({ query, type }, nowMs, name) {
  const service = serviceOf(query);
  const until = Math.floor(nowMs / HOUR_MS) * HOUR_MS;
  return service ? { from: until - HISTORY_MS, until, query: queryOf(service), profile_type: type, function: name } : null;
}

/** State of the page that shows the last hour of an occurrence, as /api/v1/occurrences has it. */
export function lastHour({ labels, until_ms: until }) {
  const query = formatSelector(Object.entries(labels).map(([name, value]) => ({ name, op: '=', value })));
  return { query, from: String(until - HOUR_MS), until: String(until), sel: '', refresh: '', profile: '', span: '', band: '' };
}

/** What the chart shows, as [path, parameters]. */
export function chartQuestion(values, nowMs) {
  const common = { ...rangeOf(values, nowMs), ...selectionOf(values) };
  if (countedBy(values)) return ['/api/v1/heatmap', { ...common, counted: countedBy(values) }];
  return ['/api/v1/timeline', { ...common, group_by: values.group, limit: values.group ? MOST_GROUPS : '' }];
}

/** Parameters of the small lines beside the services. */
export function linesParameters(values, nowMs) {
  const { from, until } = rangeOf(values, nowMs);
  const step = `${Math.max(1, Math.ceil((until - from) / SPARK_POINTS / 1000))}s`;
  return { from, until, profile_type: values.type, query: '{}', group_by: 'service_name', step };
}

/** The query for one group of the timeline. */
export function groupQuery(values, value) {
  return formatSelector(including(parseSelector(values.query || '{}') ?? [], values.group, value));
}

/** State of the diff page that compares two queries over what is selected; its timeline has the whole range. */
export function comparison(values, nowMs, left, right) {
  const { from, until } = countedRange(values, nowMs);
  return { type: values.type, ...originsOf(values), ...rangeOf(values, nowMs), left_query: left, left_from: from, left_until: until, right_query: right, right_from: from, right_until: until };
}

/** State of the diff page that compares what is shown with the same time before it; `name` is searched for. */
export function comparisonWithBefore(values, nowMs, name) {
  const { from, until } = countedRange(values, nowMs);
  const { query } = selectionOf(values);
  const before = from - (until - from);
  return { ...comparison(values, nowMs, query, query), from: before, until, left_from: before, left_until: from, q: literally(name) };
}

/** The range moved or widened: -1 and 1 are the ones before and after, 0 is twice as long. Nothing is later than now. */
export function movedRange(values, nowMs, step) {
  const { from, until } = rangeOf(values, nowMs);
  const length = until - from;
  const [first, last] = step ? [from + step * length, until + step * length] : [from - length / 2, until + length / 2];
  const late = Math.max(0, last - Math.max(until, nowMs));
  return { from: String(Math.round(first - (step ? late : 0))), until: String(Math.round(last - late)) };
}
