// Values per call on the explore page. The server returns a number of calls, and the selection of the samples that
// these calls caused. The page loads that selection, and divides its values when it formats them.
import { bandOf, countedRange, selectionOf } from './explore_query.js';

/** Whether the graph is restricted to single profiles, spans or traces, for which calls are not counted. */
const isPicked = (values) => Boolean(values.profile || values.span || values.trace || bandOf(values));

/** Parameters of /api/v1/calls/denominator, or null if the page shows totals. */
export const denominatorParameters = (values, nowMs) =>
  values.per === 'call' && !isPicked(values) ? { ...countedRange(values, nowMs), ...selectionOf(values) } : null;

/** Restrict the parameters of a request to the samples of the counted calls. */
export const withinCalls = (parameters, basis) =>
  basis?.calls ? { ...parameters, query: basis.query, from: basis.from_ms, until: basis.until_ms } : parameters;

const copies = new WeakMap(); // response -> its copy, because the page redraws only for another object

/** A response with its denominator as `basis`, and with a unit per call. See `quantity` in format.js. */
export function perCall(response, basis) {
  if (!basis?.calls) return response;
  if (copies.get(response)?.unit.calls !== basis.calls)
    copies.set(response, { ...response, basis, unit: { name: response.unit, calls: basis.calls } });
  return copies.get(response);
}

/** A notice on what values per call leave out, or on why totals are shown instead. */
export function perCallNotice(values, basis) {
  if (values.per !== 'call') return null;
  if (isPicked(values)) return ['info', 'Showing totals: calls are not counted for single profiles, spans or traces.'];
  return (
    basis &&
    (basis.calls
      ? ['info', ['Values are per call, except in the timeline, Side by side and exports.', ...basis.notes].join(' ')]
      : ['warn', ['Showing totals.', ...basis.notes].join(' ')])
  );
}
