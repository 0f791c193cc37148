// How the metric chart above the timeline requests and converts Prometheus range queries.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { valueAxis } from '../../static/phlare/charts/chart_scale.js';
import { linesOf, metricParameters } from '../../static/phlare/charts/metric_strip.js';

const HOUR = 3_600_000;

test('a range has about 240 points, aligned to the step so that a refresh requests the same ones', () => {
  const parameters = metricParameters('up', { from: 17 * HOUR + 1234, until: 18 * HOUR + 1234 });
  assert.deepEqual(parameters, { query: 'up', start: 17 * 3600 + 15, end: 18 * 3600 + 1.234, step: 15 });
  const { step } = metricParameters('up', { from: 0, until: 24 * HOUR });
  assert.equal((24 * HOUR) / 1000 / step, 240);
});

test('non-finite values become gaps, and the series with the largest value comes first', () => {
  const small = {
    metric: { pod: 'a' },
    values: [
      [1.5, '1'],
      [2.5, 'NaN'],
      [3.5, '-2'],
    ],
  };
  const large = {
    metric: { pod: 'b' },
    values: [
      [1.5, '+Inf'],
      [2.5, '7'],
    ],
  };
  assert.deepEqual(linesOf({ data: { result: [small, large] } }), [
    { labels: { pod: 'b' }, timestamps_ms: [2500], values: [7] },
    { labels: { pod: 'a' }, timestamps_ms: [1500, 3500], values: [1, -2] },
  ]);
});

test('an axis extends below zero for negative values', () => {
  for (const [largest, smallest] of [
    [10, -3],
    [0, -0.02],
    [0, 0],
    [5, 0],
  ]) {
    const { step, top, bottom } = valueAxis(largest, '', 2, smallest);
    assert.ok(
      top >= largest && bottom <= smallest && top > bottom && (top - bottom) / step <= 5,
      `${largest} ${smallest}`,
    );
  }
});
