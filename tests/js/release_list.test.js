// Releases below the timeline: which are requested, and what a link compares.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULTS } from '../../static/phlare/pages/explore/explore_query.js';
import { releaseComparison, releasesParameters } from '../../static/phlare/pages/explore/release_list.js';

const NOW = 1_700_000_000_000,
  HOUR = 3_600_000;
const SHOP = '{service_name="shop"}';
const values = (more = {}) => ({ ...DEFAULTS, query: SHOP, type: 't', ...more });
const release = (service_name, value = '2', before = '1') => ({ service_name, value, before, first_seen_ms: NOW });

test('only the releases of the query are requested', () => {
  assert.deepEqual(
    [SHOP, ''].map((query) => releasesParameters(values({ query }), NOW).query),
    [SHOP, '{}'],
  );
});

test('a release is compared with the one before over the whole range', () => {
  const found = releaseComparison(
    values({ query: '{service_name="shop", region="eu"}', sel: `${NOW - 10}-${NOW - 5}` }),
    NOW,
    'version',
    release('shop'),
  );
  assert.equal(found.left_query, '{service_name="shop", region="eu", version="1"}');
  assert.equal(found.right_query, '{service_name="shop", region="eu", version="2"}');
  assert.deepEqual(
    [found.left_from, found.left_until, found.right_from, found.right_until],
    [NOW - HOUR, NOW, NOW - HOUR, NOW],
  );
});

test('among several services, a release is compared within its own', () => {
  assert.equal(
    releaseComparison(values({ query: '{}' }), NOW, 'version', release('web')).right_query,
    '{service_name="web", version="2"}',
  );
});
