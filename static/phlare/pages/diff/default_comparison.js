// The default comparison of the diff page: the two halves of the recent data. The service and profile type are chosen
// as on the explore page.
import { getPartial } from '../../lib/requests.js';
import { parseTime, rangeText, resolve } from '../../lib/time_range.js';
import { preferredType, queryOf, serviceOf, servicesOf, typesOf } from '../../query/query_data.js';

/** Time ranges to search for profiles, in this order. */
const WINDOWS = [
  ['1h', 'the last hour'],
  ['24h', 'the last 24 hours'],
];
const MAX_SERVICES = 5; // to try per time range

/**
 * Split a range so that both halves have values.
 * @param {number[][]} points [[Unix ms, value], ...] in order; each covers the `stepMs` before its timestamp
 * @returns {{from: number, cut: number, until: number, even: boolean}} the halves are from–cut and cut–until. `even` is
 *   true if they halve the whole range, false if they halve only the part with data. Null if fewer than two points have
 *   a value.
 */
export function halves(points, stepMs, { from, until }) {
  const times = points.filter(([, value]) => value > 0).map(([time]) => time);
  if (times.length < 2) return null;
  const middle = (from + until) / 2,
    last = times[times.length - 1];
  // A point that spans the middle may have its profiles on either side.
  if (times[0] <= middle && last - stepMs >= middle) return { from, cut: Math.floor(middle), until, even: true };
  return {
    from: Math.max(from, times[0] - stepMs),
    cut: times[Math.ceil(times.length / 2) - 1],
    until: Math.min(until, last),
    even: false,
  };
}

/** The page state for the halves. Times are relative if these are the halves of the last hour. */
function stateOf({ from, cut, until, even }, back, query, type) {
  if (even && back === '1h') return { type, left_query: query, right_query: query };
  const times = { left_from: from, left_until: cut, right_from: cut, right_until: until, from, until };
  return {
    type,
    left_query: query,
    right_query: query,
    ...Object.fromEntries(Object.entries(times).map(([name, ms]) => [name, String(ms)])),
  };
}

function sentence({ from, cut, until, even }, period, service) {
  const what = service ? ` for ${service}` : '';
  return even
    ? `Comparing the first and second half of ${period}${what}.`
    : `Comparing two halves of the available data${what}: ${rangeText({ from, until: cut })} and ${rangeText({ from: cut, until })}.`;
}

/** The halves of one window. If all its profiles are in one step, that step is queried again at a finer resolution. */
async function halvesOf(range, parameters, signal) {
  const { series, step_ms: step } = await getPartial('/api/v1/timeline', { ...range, ...parameters }, signal);
  const points = series.flatMap((line) => line.timestamps_ms.map((time, at) => [time, line.values[at]]));
  const found = halves(points, step, range);
  const only = points.find(([, value]) => value > 0);
  if (found || !only || range.until - range.from <= 2 * step) return found;
  return halvesOf({ from: only[0] - step, until: only[0] }, parameters, signal);
}

/** The profile types of each service in a selection. */
async function servicesIn(selection, signal) {
  const { series } = await getPartial(
    '/api/v1/series',
    { ...selection, labels: 'service_name,__profile_type__' },
    signal,
  );
  return servicesOf(series);
}

/**
 * Compare the two halves of a query's data in a range, if there is enough data.
 * @returns as defaultComparison
 */
export async function comparisonIn({ query, type: given, from, until }, nowMs, signal) {
  const range = resolve({ from, until }, nowMs),
    middle = Math.floor((range.from + range.until) / 2);
  const type = given || preferredType(typesOf(await servicesIn({ ...range, query }, signal), query));
  const found = (type && (await halvesOf(range, { query, profile_type: type }, signal))) || {
    ...range,
    cut: middle,
    even: true,
  };
  const back = from === 'now-1h' && until === 'now' ? '1h' : '';
  return {
    state: stateOf(found, back, query, type),
    notice: sentence(found, 'the selected time range', serviceOf(query)),
  };
}

/**
 * Choose a comparison that has profiles on both sides.
 * @returns {Promise<?{state: any, notice: any}>} values for the page's state and a notice that describes it; null when
 *   there is none.
 */
export async function defaultComparison(nowMs, signal) {
  for (const [back, period] of WINDOWS) {
    const range = { from: parseTime(`now-${back}`, nowMs), until: nowMs };
    const services = await servicesIn(range, signal);
    for (const service of [...services.keys()].slice(0, MAX_SERVICES)) {
      const query = queryOf(service),
        type = preferredType(typesOf(services, query));
      const found = await halvesOf(range, { query, profile_type: type }, signal);
      if (found) return { state: stateOf(found, back, query, type), notice: sentence(found, period, service) };
    }
  }
  return null;
}
