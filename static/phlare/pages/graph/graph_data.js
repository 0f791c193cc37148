// Calculations of the metrics page, as pure functions.
import { formatSelector } from '../../lib/selector.js';

const SERVICE_LABELS = ['service_name', 'service', 'app', 'container', 'job']; // of metrics, the most specific first
/** Labels that identify a process in both metrics and profiles. */
export const PROCESS_LABELS = ['pod', 'instance'];

/**
 * Parameters of /query_range. The last step is the end of the range, so that the chart ends with the table's values.
 */
export function rangeParameters(query, { from, until }, step) {
  return {
    query,
    start: (until - Math.floor((until - from) / step / 1000) * step * 1000) / 1000,
    end: until / 1000,
    step,
  };
}

/** Split the label sets of series into the labels that all share, and the sorted names of the others. */
export function splitLabels(sets) {
  const common = Object.fromEntries(
    Object.entries(sets[0] ?? {}).filter(([name, value]) => sets.every((labels) => labels[name] === value)),
  );
  const names = [...new Set(sets.flatMap(Object.keys))].filter((name) => !Object.hasOwn(common, name)).sort();
  return { common, names };
}

/** A short name for each series: its labels that differ from the other series, or all labels of a single series. */
export function seriesNames(sets) {
  const { names } = splitLabels(sets);
  return sets.map((labels) => {
    const { __name__: metric, ...own } = Object.fromEntries(
      Object.entries(labels).filter(([name]) => sets.length === 1 || names.includes(name)),
    );
    return (
      [
        metric,
        Object.entries(own)
          .map((pair) => pair.join('='))
          .join(', '),
      ]
        .filter(Boolean)
        .join(' ') || '{}'
    );
  });
}

/** The rows of a response of /query: [{labels, text}]. A range vector has one line of text per sample. */
export function tableRows({ resultType, result }, timeText) {
  const textOf = (value) => (typeof value === 'string' ? value : `histogram: count ${value.count}, sum ${value.sum}`);
  if (resultType === 'vector')
    return result.map(({ metric, value, histogram }) => ({ labels: metric, text: textOf((value ?? histogram)[1]) }));
  if (resultType !== 'matrix') return [{ labels: {}, text: result[1] }];
  return result.map(({ metric, values = [], histograms = [] }) => ({
    labels: metric,
    text: [...values, ...histograms].map(([time, value]) => `${textOf(value)} at ${timeText(1000 * time)}`).join('\n'),
  }));
}

/** A query split at the `location` of its error, with the line and column. The server counts code points. */
export function splitAtError(query, { start, end }) {
  const characters = [...query],
    part = (...ends) => characters.slice(...ends).join('');
  const lines = part(0, start).split('\n');
  return {
    before: part(0, start),
    wrong: part(start, end),
    after: part(end),
    line: lines.length,
    column: [...lines.at(-1)].length + 1,
  };
}

/**
 * The profiles that belong to a metric's series: the profiles of its process, or else of its service. `profiled` has
 * the label sets of the profiles.
 * @returns {?{query: string, name: string}} null if none match
 */
export function profilesOf(labels, profiled) {
  // OTLP's job is namespace/service.
  const named = SERVICE_LABELS.flatMap((name) => (labels[name] ? [labels[name], labels[name].split('/').at(-1)] : []));
  const service = named.find((name) => profiled.some((series) => series.service_name === name));
  const found = (pairs) => ({
    query: formatSelector(pairs.map(([name, value]) => ({ name, op: '=', value }))),
    name: pairs.at(-1)[1],
  });
  for (const name of PROCESS_LABELS.filter((label) => labels[label])) {
    const process = profiled.find(
      (series) => series[name] === labels[name] && (!service || series.service_name === service),
    );
    if (process)
      return found([
        ['service_name', process.service_name ?? ''],
        [name, labels[name]],
      ]);
  }
  return service ? found([['service_name', service]]) : null;
}
