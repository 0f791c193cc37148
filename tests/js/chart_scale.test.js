// Time chart arithmetic, compared with naive implementations.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  barAt,
  growth,
  layOut,
  niceStep,
  summary,
  unbrokenRuns,
  valueAxis,
} from '../../static/phlare/charts/chart_scale.js';

for (const [value, unit, step] of [
  [1, '', 1],
  [3, '', 5],
  [11, '', 20],
  [0.3, '', 0.5],
  [900, 'bytes', 1000],
  [1500, 'bytes', 2048],
  [900 * 1024, 'bytes', 1000 * 1024],
  [1010 * 1024, 'bytes', 1024 ** 2],
  [3e9, 'nanoseconds', 5e9],
  [55e9, 'nanoseconds', 60e9],
  [70e9, 'nanoseconds', 120e9],
  [3600e9, 'nanoseconds', 3600e9],
]) {
  test(`${value} ${unit} is rounded up to ${step}`, () => assert.equal(niceStep(value, unit), step));
}

test('an axis covers its values in at most four steps', () => {
  for (const unit of ['', 'bytes', 'nanoseconds']) {
    for (let value = 1; value < 1e14; value *= 1.7) {
      const { step, top } = valueAxis(value, unit);
      assert.ok(top >= value && top / step <= 4 && Number.isInteger(top / step), `${value} ${unit}: ${top} by ${step}`);
    }
  }
  assert.ok(valueAxis(0, '').top > 0);
});

test('series with gaps are aligned on common timestamps and stacked', () => {
  const { times, values, tops } = layOut([
    { timestamps_ms: [10, 30], values: [1, 2] },
    { timestamps_ms: [20, 30], values: [4, 8] },
  ]);
  assert.deepEqual(times, [10, 20, 30]);
  assert.deepEqual(
    values.map((column) => [...column]),
    [
      [1, 0, 2],
      [0, 4, 8],
    ],
  );
  assert.deepEqual(
    tops.map((column) => [...column]),
    [
      [1, 0, 2],
      [1, 4, 10],
    ],
  );
  assert.deepEqual(layOut([]).times, []);
});

for (const [ms, index] of [
  [-5, -1],
  [0, -1],
  [1, 0],
  [10, 0],
  [11, 1],
  [20, 1],
  [21, -1],
  [40, -1],
  [41, 2],
  [50, 2],
  [51, -1],
]) {
  test(`the bar at ${ms} ms is ${index}`, () => assert.equal(barAt([10, 20, 50], 10, ms), index));
}

test('groups are sorted by descending sum, with their shares of the total', () => {
  const { values } = layOut([
    { timestamps_ms: [1, 2], values: [1, 2] },
    { timestamps_ms: [1, 2], values: [4, 5] },
  ]);
  assert.deepEqual(summary(values), [
    { index: 1, sum: 9, largest: 5, share: 0.75 },
    { index: 0, sum: 3, largest: 2, share: 0.25 },
  ]);
  assert.deepEqual(summary([]), []);
});

test('growth ignores the partial steps at both ends of a series', () => {
  assert.deepEqual(
    [
      [91, 160, 160, 160, 122],
      [149, 163, 400, 564, 469],
      [10, 500, 100, 90],
      [91, 160, 122],
    ].map(growth),
    [0, 401, -400, null],
  );
});

test('a line is broken wherever a step has no point', () => {
  assert.deepEqual(unbrokenRuns([10, 20, 40, 70, 80], 10), [[0, 1], [2], [3, 4]]);
  assert.deepEqual(unbrokenRuns([], 10), []);
});
