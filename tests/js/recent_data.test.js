// The service and type that a page opens with, when some listed services have no data in the range.
import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { firstWithData } from '../../static/phlare/pages/explore/recent_data.js';

const CPU = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds',
  WALL = 'wall:wall:nanoseconds:wall:nanoseconds';
const RANGE = { from: 1000, until: 2000 };
const realFetch = globalThis.fetch;

afterEach(() => {
  globalThis.fetch = realFetch;
});

/** Mock the API with one point per service and type: [service, type, timestamp, value]. */
function serve(...points) {
  globalThis.fetch = async (url) => {
    const { pathname, searchParams } = new URL(url, 'http://here');
    if (pathname === '/api/v1/series')
      return Response.json({ series: points.map(([name, type]) => ({ service_name: name, __profile_type__: type })) });
    // A listing may name services without profiles in the range. A timeline has only points after its start.
    const lines = points.filter(
      ([, type, timestamp]) => type === searchParams.get('profile_type') && timestamp > RANGE.from,
    );
    return Response.json({
      series: lines.map(([name, , timestamp, value]) => ({
        labels: { service_name: name },
        timestamps_ms: [timestamp],
        values: [value],
      })),
    });
  };
}

test('a service with only older or empty profiles is skipped', async () => {
  serve(['a', CPU, 1000, 7], ['b', CPU, 1500, 0], ['c', CPU, 1500, 3], ['d', CPU, 1500, 3]);
  assert.deepEqual(await firstWithData(RANGE, new Set()), { query: '{service_name="c"}', type: CPU });
  assert.deepEqual(await firstWithData(RANGE, new Set(['d'])), { query: '{service_name="d"}', type: CPU });
});

test('another type is chosen if no service has CPU time', async () => {
  serve(['a', CPU, 900, 7], ['b', WALL, 1500, 3]);
  assert.deepEqual(await firstWithData(RANGE, new Set()), { query: '{service_name="b"}', type: WALL });
  assert.equal(await firstWithData(RANGE, new Set(), CPU), null);
});

test('the result is null if there is no data', async () => {
  serve();
  assert.equal(await firstWithData(RANGE, new Set()), null);
});
