// Pages use the server's clock. The latency of a response is not mistaken for clock skew.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { aheadBy, serverNow } from '../../static/phlare/lib/server_clock.js';

const NOW = 1_700_000_000_000;
for (const [server, received, ahead] of [
  [NOW, NOW, 0],
  [NOW, NOW + 3000, 0],
  [NOW + 3_600_000, NOW, 3_600_000],
  [NOW, NOW + 60_000, -60_000],
  [0, NOW, 0],
  [NaN, NOW, 0],
]) {
  test(`a page rendered at ${server} and received at ${received} gives a skew of ${ahead} ms`, () =>
    assert.equal(aheadBy(server, received), ahead));
}

test('the local clock is used if the server time is unknown', () =>
  assert.ok(Math.abs(serverNow() - Date.now()) < 1000));
