import assert from 'node:assert/strict';
import { test } from 'node:test';
import { quantity } from '../../static/phlare/lib/format.js';
import { DEFAULTS, traceOf } from '../../static/phlare/pages/explore/explore_query.js';
import { denominatorParameters, perCall, perCallNotice } from '../../static/phlare/pages/explore/per_call.js';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const PER_CALL = { ...DEFAULTS, query: '{a="1"}', type: 't', per: 'call' };

test('a value per call gets the unit of the quotient', () => {
  const shown = (total, unit, calls) => quantity(total, perCall({ unit }, { calls }).unit);
  assert.deepEqual(
    [shown(76e9, 'nanoseconds', 2000), shown(3, 'count', 200), shown(76e9, 'nanoseconds', null)],
    ['38 ms', '0.015', '1.27 min'],
  );
});

test('a single profile, span or trace is never divided by the calls of the range', () => {
  assert.ok(denominatorParameters(PER_CALL, 1e12));
  for (const name of ['profile', 'span', 'trace']) {
    assert.equal(denominatorParameters({ ...PER_CALL, [name]: 'x' }, 1e12), null);
    assert.match(perCallNotice({ ...PER_CALL, [name]: 'x' }, null)[1], /^Showing totals/);
  }
});

test('trace ids and traceparent headers are distinguished from selectors', () => {
  const texts = [
    TRACE.toUpperCase(),
    `00-${TRACE}-00f067aa0ba902b7-01`,
    TRACE.slice(16),
    TRACE.slice(1),
    `{id="${TRACE}"}`,
    '',
  ];
  assert.deepEqual(texts.map(traceOf), [TRACE, TRACE, TRACE.slice(16), '', '', '']);
});
