// Calculations for time charts: the value axis, stacking, hit testing.

/** Base units of the value axis. */
const BASES = { bytes: [1, 2 ** 10, 2 ** 20, 2 ** 30, 2 ** 40], nanoseconds: [1, 60e9, 3600e9] };

/** The smallest round value of at least `value`: 1, 2, 5, 10, 20 ... of a base unit such as seconds, minutes or KiB. */
export function niceStep(value, unit = '') {
  const bases = BASES[unit] ?? [1];
  const at = Math.max(
    0,
    bases.findLastIndex((base) => value >= base),
  );
  const rest = value / bases[at];
  const power = 10 ** Math.floor(Math.log10(rest));
  const digit = rest / power;
  const nice = (digit > 5 ? 10 : digit > 2 ? 5 : digit > 1 ? 2 : 1) * power;
  return Math.min(nice * bases[at], bases[at + 1] ?? Infinity);
}

/** The tick step and the ends of a value axis, for values from `smallest` (0 or less) to `largest`. */
export function valueAxis(largest, unit, wanted = 3, smallest = 0) {
  const most = largest || (smallest ? 0 : 1);
  const step = niceStep((most - smallest) / wanted, unit);
  return { step, top: Math.ceil(most / step) * step, bottom: Math.floor(smallest / step) * step };
}

/** The lines of a response of /api/v1/timeline, with one for the groups beyond its limit. */
export const linesOf = ({ series, rest }) => (rest ? [...series, { ...rest, isRest: true }] : series);

/**
 * Align series on common timestamps.
 * @param {{timestamps_ms: number[], values: number[]}[]} series
 * @returns {{times: number[], values: Float64Array[], tops: Float64Array[]}} `values` has one column per series, with 0
 *   where it has no point; `tops` has the cumulative sums of the columns
 */
export function layOut(series) {
  const times = [...new Set(series.flatMap((line) => line.timestamps_ms))].sort((a, b) => a - b);
  const place = new Map(times.map((time, index) => [time, index]));
  const values = series.map((line) => {
    const column = new Float64Array(times.length);
    line.timestamps_ms.forEach((time, index) => {
      column[place.get(time)] = line.values[index];
    });
    return column;
  });
  const sum = new Float64Array(times.length);
  const tops = values.map((column) => {
    column.forEach((value, index) => {
      sum[index] += value;
    });
    return sum.slice();
  });
  return { times, values, tops };
}

/**
 * Divide ascending timestamps wherever a step has none, because a line across that gap would show values that are unknown.
 * @returns {number[][]} the indexes of each run of adjacent steps
 */
export function unbrokenRuns(times, step) {
  const runs = [];
  times.forEach((time, index) => {
    if (index && time - times[index - 1] <= step) runs.at(-1).push(index);
    else runs.push([index]);
  });
  return runs;
}

/** Index of the bar that covers a timestamp, or -1. Bars end at their timestamps and are `step` wide. */
export const barAt = (times, step, ms) => times.findIndex((time) => time - step < ms && ms <= time);

/**
 * Sum, largest value and share of each line, largest sum first.
 * @param {number[]} [sums] replace the sums of the values
 * @returns {{index: number, sum: number, largest: number, share: number}[]}
 */
export function summary(values, sums = []) {
  const rows = values.map((column, index) => ({
    index,
    sum: sums[index] ?? column.reduce((a, b) => a + b, 0),
    largest: column.reduce((a, b) => Math.max(a, b), 0),
  }));
  const whole = rows.reduce((sum, row) => sum + row.sum, 0);
  for (const row of rows) row.share = whole ? row.sum / whole : 0;
  return rows.sort((a, b) => b.sum - a.sum || a.index - b.index);
}

/**
 * The change of a gauge's points from the second to the second to last, or null if there are too few. The outer two are
 * too low if the series began or ended within their step, because a point is the average over the whole step.
 */
export const growth = (values) => (values.length < 4 ? null : values.at(-2) - values[1]);
