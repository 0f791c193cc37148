// The data of the function panel: shares by release and over time, services, and source lines.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { servicesOf, sharesByRelease } from '../../static/phlare/views/function_facts.js';
import { sharesOfTimelines } from '../../static/phlare/views/function_history.js';
import { dedent } from '../../static/phlare/views/function_source.js';

const release = (version, day, ...shares) => ({
  labels: version ? { version } : {},
  points: shares.map((share, at) => ({ timestamp_ms: day + at, total_value: share, whole: 100 })),
});

test('releases that change a share are listed in chronological order', () => {
  const found = sharesByRelease({
    series: [release('1.10', 30, 40, 44), release('1.8', 10, 2), release('1.9', 20, 2, 2), release('', 5, 9)],
  });
  assert.deepEqual(
    found.map(({ version, since, share }) => [version, since, share]),
    [
      ['1.8', 10, 0.02],
      ['1.10', 30, 0.42],
    ],
  );
  assert.deepEqual(
    found.map(({ change }) => change?.toFixed(2)),
    [undefined, '0.40'],
  );
});

test('services come from roll-ups and from recent profiles in which the function has a value', () => {
  const compacted = {
    occurrences: [{ labels: { service_name: 'a', version: '1', region: 'eu' }, from_ms: 0, until_ms: 50 }],
  };
  const line = (labels, values) => ({ labels, timestamps_ms: [60, 70, 80], values });
  const series = [
    line({ service_name: 'a', version: '1' }, [3, 0, 0]),
    line({ service_name: 'b' }, [0, 1, 1]),
    line({ service_name: 'c' }, [0, 0, 0]),
  ];
  assert.deepEqual(servicesOf(compacted, { series, step_ms: 10 }), [
    { labels: { service_name: 'b' }, from: 60, until: 80 },
    { labels: { service_name: 'a', version: '1' }, from: 0, until: 60 },
  ]);
});

test('a share over time skips the step before the range and steps without a total', () => {
  const own = { series: [{ timestamps_ms: [10, 20], values: [9, 1] }] },
    all = { step_ms: 10, series: [{ timestamps_ms: [10, 20, 30, 40], values: [9, 4, 5, 0] }] };
  assert.deepEqual(sharesOfTimelines(own, all, 10).points, [
    { time: 10, share: 0.25 },
    { time: 20, share: 0 },
  ]);
});

test('source lines lose only their common indentation', () => {
  assert.deepEqual(dedent(['    def f():', '', '        pass ', null].map((text) => ({ text }))), [
    'def f():',
    '',
    '    pass',
    '',
  ]);
});
