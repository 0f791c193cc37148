// The comparison that the diff page opens with: two halves of the recent data, each with values.
import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { comparisonIn, defaultComparison, halves } from '../../static/phlare/pages/diff/default_comparison.js';

const HOUR = 3_600_000,
  NOW = 1_800_000_000_000,
  STEP = 15_000;
const CPU = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds';
const RANGE = { from: NOW - HOUR, until: NOW };
const realFetch = globalThis.fetch;

afterEach(() => {
  globalThis.fetch = realFetch;
});

/**
 * Mock the API for one service with profiles at `times`. Points are on multiples of the step.
 * @returns the requests
 */
function serve(times, stepOf = () => STEP) {
  const requests = [];
  globalThis.fetch = async (url) => {
    const { pathname, searchParams } = new URL(url, 'http://here');
    const from = Number(searchParams.get('from')),
      until = Number(searchParams.get('until'));
    const seen = times.filter((time) => time >= from && time < until);
    requests.push({ pathname, from, until });
    if (pathname === '/api/v1/series')
      return Response.json({ series: seen.length ? [{ service_name: 'shop', __profile_type__: CPU }] : [] });
    const step = stepOf(until - from),
      sums = new Map();
    for (const time of seen) {
      const at = from + (Math.floor((time - from) / step) + 1) * step;
      sums.set(at, (sums.get(at) ?? 0) + 1);
    }
    const timestamps = [...sums.keys()].sort((a, b) => a - b);
    return Response.json({
      step_ms: step,
      series: timestamps.length ? [{ timestamps_ms: timestamps, values: timestamps.map((at) => sums.get(at)) }] : [],
    });
  };
  return requests;
}

/** Return the number of profiles on each side of a comparison. */
function counts({ state }, times) {
  const value = (name, standard) => (name in state ? Number(state[name]) : standard);
  const within = (from, until) => times.filter((time) => time >= from && time < until).length;
  return [
    within(value('left_from', NOW - HOUR), value('left_until', NOW - HOUR / 2)),
    within(value('right_from', NOW - HOUR / 2), value('right_until', NOW)),
  ];
}

test('a full hour is split in the middle', () => {
  const points = Array.from({ length: 240 }, (_, at) => [NOW - HOUR + (at + 1) * STEP, 1]);
  assert.deepEqual(halves(points, STEP, RANGE), { from: RANGE.from, cut: NOW - HOUR / 2, until: NOW, even: true });
});

test('data that covers part of the hour is split within that part', () => {
  const points = [10, 8, 6, 4].map((minutes) => [NOW - minutes * 60_000, 5]);
  assert.deepEqual(halves(points, STEP, RANGE), {
    from: NOW - 10 * 60_000 - STEP,
    cut: NOW - 8 * 60_000,
    until: NOW - 4 * 60_000,
    even: false,
  });
});

for (const points of [
  [],
  [[NOW - STEP, 3]],
  [
    [NOW - HOUR / 2, 3],
    [NOW - STEP, 0],
  ],
]) {
  test(`${JSON.stringify(points)} cannot be split`, () => assert.equal(halves(points, STEP, RANGE), null));
}

const CASES = {
  'all of the last hour': Array.from({ length: 60 }, (_, at) => NOW - at * 60_000),
  'a quarter of an hour': Array.from({ length: 15 }, (_, at) => NOW - at * 60_000),
  'two profiles at the ends': [NOW - HOUR + 1000, NOW - 1000],
  'the morning': Array.from({ length: 30 }, (_, at) => NOW - 9 * HOUR - at * 60_000),
  'three seconds': [NOW - 61_000, NOW - 62_000, NOW - 63_000],
};
for (const [name, times] of Object.entries(CASES)) {
  test(`both sides have profiles: ${name}`, async () => {
    serve(times, (length) => Math.max(1000, Math.ceil(length / 240 / 1000) * 1000));
    const chosen = await defaultComparison(NOW);
    const [left, right] = counts(chosen, times);
    assert.ok(left > 0 && right > 0, `${left} and ${right}`);
    assert.equal(chosen.state.left_query, '{service_name="shop"}');
    assert.equal(chosen.state.type, CPU);
    assert.match(chosen.notice, /\bshop\b/);
  });
}

test('the halves of the last hour move with the clock', async () => {
  serve(CASES['all of the last hour']);
  const { state } = await defaultComparison(NOW);
  assert.deepEqual(Object.keys(state).sort(), ['left_query', 'right_query', 'type']);
});

test('fewer than two profiles give no comparison, after a bounded number of requests', async () => {
  serve([]);
  assert.equal(await defaultComparison(NOW), null);
  const requests = serve([NOW - 60_000], (length) => Math.max(1000, Math.ceil(length / 240 / 1000) * 1000));
  assert.equal(await defaultComparison(NOW), null);
  assert.ok(requests.length < 10);
});

test('a given query is compared over its own range, even if one half is empty', async () => {
  const given = { query: '{service_name="shop", region="eu"}', type: CPU, from: 'now-2h', until: 'now' };
  serve([NOW - 90 * 60_000, NOW - 30 * 60_000]);
  const { state } = await comparisonIn(given, NOW);
  assert.deepEqual([state.left_query, state.right_query, state.type], [given.query, given.query, CPU]);
  assert.deepEqual(
    [state.left_from, state.left_until, state.right_until],
    [NOW - 2 * HOUR, NOW - HOUR, NOW].map(String),
  );
  serve([]);
  assert.deepEqual((await comparisonIn(given, NOW)).state, state);
});
