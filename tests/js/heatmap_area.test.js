import assert from 'node:assert/strict';
import { test } from 'node:test';
import { areaOf, bucketAxis, bucketOf } from '../../static/phlare/charts/heatmap_area.js';
import { DEFAULTS, bandOf, graphParameters } from '../../static/phlare/pages/explore/explore_query.js';
import { bandText } from '../../static/phlare/query/query_data.js';

const HEATMAP = { from: 1000, until: 1950, step: 100, floors: [10, 20, 30, 40] };
const cell = (column, bucket) => ({ column, bucket });

test('an area has exactly the times and values that are counted in its cells', () => {
  const area = areaOf(HEATMAP, cell(4, 1), cell(2, 2));
  assert.deepEqual(area, { from: 1100, until: 1400, least: 20, most: 39 });
  for (let value = 0; value < 60; value++)
    assert.equal(area.least <= value && value <= area.most, [1, 2].includes(bucketOf(HEATMAP.floors, value)));
});

test('the outer buckets are open, and the last column ends with the range', () => {
  assert.deepEqual(areaOf(HEATMAP, cell(1, 0), cell(10, 3)), { from: 1000, until: 1950, least: 0, most: null });
});

test('buckets of zero width give no area', () => {
  assert.equal(areaOf({ ...HEATMAP, floors: [7, 7, 7, 7] }, cell(1, 1), cell(1, 2)), null);
});

test('a value band in the URL applies only with a heatmap, and to the items that it counts', () => {
  const values = { ...DEFAULTS, sel: '1101-1400', band: '20-39', chart: 'spans' };
  const { from, until, min_value: least, max_value: most, counted } = graphParameters(values, 5000);
  assert.deepEqual([from, until, least, most, counted], [1101, 1400, 20, 39, 'span']);
  assert.deepEqual(bandOf({ band: '0-', chart: 'profiles' }), { least: 0, most: null });
  assert.ok(!('min_value' in graphParameters({ ...values, chart: 'bars' }, 5000)));
  for (const band of ['', '5', '-5', 'a-b', '1-2-3']) assert.equal(bandOf({ ...values, band }), null);
});

test('the page says which values are shown', () => {
  const text = (least, most) =>
    bandText({ least, most }, 'spans', 'nanoseconds').replace('Showing the spans of the selected area', '');
  assert.deepEqual(
    [text(1e6, 2e6 - 1), text(1e9, null), text(0, 999), text(0, null)],
    [': 1 ms to 2 ms each.', ': 1 s or more each.', ': below 1 µs each.', '.'],
  );
});

test('the value axis has round values at their positions between the bucket edges', () => {
  const floors = Array.from({ length: 20 }, (_, bucket) => 130e6 + bucket * 40e6);
  assert.deepEqual(bucketAxis(floors, 'nanoseconds'), {
    step: 200e6,
    ticks: [
      [200e6, 1.75],
      [400e6, 6.75],
      [600e6, 11.75],
      [800e6, 16.75],
    ],
  });
  assert.deepEqual(
    bucketAxis([1234, 1234, 1234], '').ticks,
    [[1234, 2]],
    'equal values are counted in the last bucket',
  );
  assert.deepEqual(bucketAxis([], '').ticks, []);
});
