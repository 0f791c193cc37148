// Which profile types the pages offer.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { offeredTypes, samplesNotice } from '../../static/phlare/query/profile_types.js';

const PLAIN = [
  'wall:wall:nanoseconds::',
  'sql:queries:count::',
  'call_failures:failures:count::',
  'process_deaths:deaths:count::',
];
const INTERNAL = ['call_durations:calls:count::', 'call_samples:wall:nanoseconds::', 'running_calls:samples:count::'];

test('internal types are offered on request, or if one is selected', () => {
  const all = [...PLAIN, ...INTERNAL];
  assert.deepEqual(offeredTypes(all, PLAIN[0], false), PLAIN);
  assert.deepEqual(offeredTypes(all, INTERNAL[1], false), [...PLAIN, INTERNAL[1]]);
  assert.deepEqual(offeredTypes(all, PLAIN[0], true), all);
});

test('only the counts of CPU and wall samples get a warning, if their times exist', () => {
  const times = ['wall:wall:nanoseconds:wall:nanoseconds', 'process_cpu:cpu:nanoseconds:cpu:nanoseconds'];
  assert.match(samplesNotice('wall:samples:count:wall:nanoseconds', times)[1], /not proportional to time/);
  assert.equal(samplesNotice('wall:samples:count:wall:nanoseconds', times.slice(1)), null);
  assert.equal(samplesNotice(times[1], times), null);
  assert.equal(samplesNotice('running_calls:samples:count::', times), null);
});
