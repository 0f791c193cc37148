import assert from 'node:assert/strict';
import { test } from 'node:test';
import { caveats, sinceStart, ticksOf } from '../../static/phlare/pages/upload/time_order.js';

test('axis ticks are round and distinct at any zoom', () => {
  assert.deepEqual(ticksOf(0, 4.3e9, 5), { step: 1e9, ticks: [0, 1e9, 2e9, 3e9, 4e9] });
  const { step, ticks } = ticksOf(61.00003e9, 61.00009e9, 4);
  assert.deepEqual(
    ticks.map((tick) => sinceStart(tick, step)),
    ['61.00004 s', '61.00006 s', '61.00008 s'],
  );
  assert.deepEqual([sinceStart(0, 5e8), sinceStart(1.5e9, 5e8), sinceStart(3, 0.1)], ['0 ms', '1.5 s', '3 ns']);
});

test('notices report omitted frames, omitted pauses and missing timestamps', () => {
  const whole = { threads: [{}], has_pauses: true, left_out_threads: 0, left_out_ns: 0 };
  assert.deepEqual(caveats(whole), []);
  assert.match(caveats({ ...whole, threads: [] }).join(), /has no sample timestamps/);
  assert.match(caveats({ ...whole, has_pauses: false }).join(), /Pauses are not shown/);
  assert.match(
    caveats({ ...whole, left_out_threads: 3, left_out_ns: 2000 }).join(),
    /2 µs or less are not drawn.*3 threads/,
  );
});
