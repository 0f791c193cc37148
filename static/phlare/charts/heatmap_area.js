// An area of the heatmap: its cells, and the corresponding times and values.
import { niceStep } from './chart_scale.js';

/** A cell is {column, bucket}; column 1 is the step that ends one step after the start of the range. */

/** The bucket of a value; the last bucket has no upper bound. */
export const bucketOf = (floors, value) =>
  Math.max(
    0,
    floors.findLastIndex((floor) => floor <= value),
  );

/**
 * The times and values of the cells between two corners; only `until` is excluded. The lowest and the highest bucket
 * are open, as they are when values are counted.
 * @returns {{from: number, until: number, least: number, most: ?number}} null if the cells cover no value, which
 *   happens when there are few distinct values
 */
export function areaOf({ from, until, step, floors }, corner, other) {
  const [first, last] = [Math.min(corner.column, other.column), Math.max(corner.column, other.column)];
  const [low, high] = [Math.min(corner.bucket, other.bucket), Math.max(corner.bucket, other.bucket)];
  const least = low ? floors[low] : 0,
    most = high + 1 < floors.length ? floors[high + 1] - 1 : null;
  return most !== null && most < least
    ? null
    : { from: from + (first - 1) * step, until: Math.min(until, from + last * step), least, most };
}

/**
 * Round values for the axis of equally wide buckets. The step is large enough for labels of three significant digits to
 * differ; if the buckets contain no multiple of it, their lowest value is labelled.
 * @returns {{step: number, ticks: [number, number][]}} each tick with its position, in buckets from the bottom
 */
export function bucketAxis(floors, unit) {
  if (!floors.length) return { step: 1, ticks: [] };
  const [low, high] = [floors[0], floors.at(-1)],
    step = niceStep(Math.max(1, (high - low) / 5, high / 100), unit),
    ticks = [];
  for (let value = Math.ceil(low / step) * step; value <= high; value += step) {
    const bucket = bucketOf(floors, value);
    ticks.push([
      value,
      value === floors[bucket] ? bucket : bucket + (value - floors[bucket]) / (floors[bucket + 1] - floors[bucket]),
    ]);
  }
  return { step, ticks: ticks.length ? ticks : [[low, bucketOf(floors, low)]] };
}
