// How the explore page maps its state to request parameters.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULTS,
  FIRST_NODES,
  aroundSelection,
  chartRequest,
  comparison,
  comparisonWithBefore,
  fixedTimes,
  graphParameters,
  groupQuery,
  linesParameters,
  movedRange,
  refreshSeconds,
  topParameters,
} from '../../static/phlare/pages/explore/explore_query.js';
import { ALL_ORIGINS } from '../../static/phlare/query/origins.js';

const NOW = 1_700_000_000_000,
  HOUR = 3_600_000;
const values = (more = {}) => ({ ...DEFAULTS, query: '{a="1"}', type: 't', ...more });

test('the graph covers the selection, and the chart covers the whole range', () => {
  const chosen = values({ sel: `${NOW - 1000}-${NOW - 500}` });
  assert.deepEqual(graphParameters(chosen, NOW), {
    from: NOW - 1000,
    until: NOW - 500,
    query: '{a="1"}',
    profile_type: 't',
    max_nodes: FIRST_NODES,
    profile_id: [],
    span: '',
    trace: '',
    ...ALL_ORIGINS,
  });
  const [path, parameters] = chartRequest(chosen, NOW);
  assert.equal(path, '/api/v1/timeline');
  assert.deepEqual(
    [parameters.from, parameters.until, parameters.group_by, parameters.limit],
    [NOW - HOUR, NOW, '', ''],
  );
});

test('a selection outlives its relative range, and a page opened later gets a range around it', () => {
  const chosen = values({ sel: `${NOW - 1000}-${NOW - 500}` }),
    later = NOW + 3 * HOUR;
  const { from, until } = graphParameters(chosen, later);
  assert.deepEqual([from, until], [NOW - 1000, NOW - 500]);
  const middle = NOW - 750;
  const around = { from: String(middle - HOUR / 2), until: String(middle + HOUR / 2) };
  assert.deepEqual(aroundSelection(chosen, later), around);
  assert.deepEqual(fixedTimes(chosen, later), { ...around, refresh: '' });
  assert.deepEqual(fixedTimes(chosen, NOW), { from: String(NOW - HOUR), until: String(NOW), refresh: '' });
  assert.deepEqual(aroundSelection(values({ sel: `${NOW - 2 * HOUR}-${NOW}` }), NOW), {
    from: String(NOW - 2 * HOUR),
    until: String(NOW),
  });
  for (const sel of ['', 'x', `${NOW - 1000}-${NOW}`]) assert.deepEqual(aroundSelection(values({ sel }), NOW), {});
});

test('an empty query selects all profiles', () =>
  assert.equal(graphParameters(values({ query: '' }), NOW).query, '{}'));

test('the graph and the table are restricted to the picked profile or span', () => {
  for (const picked of [{ profile: 'p' }, { profile: 'p,q' }, { span: 's' }]) {
    for (const parameters of [graphParameters(values(picked), NOW), topParameters(values(picked), NOW)]) {
      assert.deepEqual([parameters.profile_id, parameters.span], [picked.profile?.split(',') ?? [], picked.span ?? '']);
    }
  }
});

test('loading all frames raises the node limit', () =>
  assert.ok(graphParameters(values({ nodes: 'all' }), NOW).max_nodes > FIRST_NODES));

for (const [chart, counted] of [
  ['profiles', 'individual'],
  ['spans', 'span'],
]) {
  test(`a chart of ${chart} is a heatmap`, () => {
    const [path, parameters] = chartRequest(values({ chart, group: 'region' }), NOW);
    assert.equal(path, '/api/v1/heatmap');
    assert.equal(parameters.counted, counted);
    assert.ok(!('group_by' in parameters));
  });
}

test('the service list requests about forty points over all profiles', () => {
  const parameters = linesParameters(values({ sel: '1-2' }), NOW);
  assert.deepEqual([parameters.step, parameters.query, parameters.from], ['90s', '{}', NOW - HOUR]);
  assert.equal(linesParameters(values({ from: '1700000000000', until: '1700000000100' }), NOW).step, '1s');
});

test('the query of a group adds one matcher', () =>
  assert.equal(groupQuery(values({ group: 'b' }), 'x"'), '{a="1", b="x\\""}'));

test('two groups are compared over the selection', () => {
  const state = comparison(values({ sel: `${NOW - 1000}-${NOW}` }), NOW, '{l="1"}', '{r="1"}');
  assert.deepEqual(state, {
    type: 't',
    ...ALL_ORIGINS,
    from: NOW - HOUR,
    until: NOW,
    left_query: '{l="1"}',
    left_from: NOW - 1000,
    left_until: NOW,
    right_query: '{r="1"}',
    right_from: NOW - 1000,
    right_until: NOW,
  });
});

test('the current range is compared with the preceding range of the same length', () => {
  const state = comparisonWithBefore(values(), NOW, 'f');
  assert.deepEqual(
    [state.left_from, state.left_until, state.right_from, state.right_until, state.q],
    [NOW - 2 * HOUR, NOW - HOUR, NOW - HOUR, NOW, 'f'],
  );
  assert.equal(comparisonWithBefore(values(), NOW, 'operator[]').q, 'operator\\[\\]'); // a search is an expression
});

test('a range moves by its length, widens around its middle, and never ends after now', () => {
  assert.deepEqual(movedRange(values(), NOW, -1), { from: String(NOW - 2 * HOUR), until: String(NOW - HOUR) });
  assert.deepEqual(movedRange(values(), NOW, 1), { from: String(NOW - HOUR), until: String(NOW) });
  assert.deepEqual(movedRange(values(), NOW, 0), { from: String(NOW - 1.5 * HOUR), until: String(NOW) });
  const past = values({ from: String(NOW - 4 * HOUR), until: String(NOW - 3 * HOUR) });
  assert.deepEqual(movedRange(past, NOW, 1), { from: String(NOW - 3 * HOUR), until: String(NOW - 2 * HOUR) });
  assert.deepEqual(movedRange(past, NOW, 0), { from: String(NOW - 4.5 * HOUR), until: String(NOW - 2.5 * HOUR) });
});

test('the page refreshes only at the offered intervals, and never for an absolute range', () => {
  for (const [refresh, seconds] of [
    ['30', 30],
    ['', 0],
    ['0.001', 0],
    ['-1', 0],
    ['often', 0],
  ])
    assert.equal(refreshSeconds(values({ refresh })), seconds, refresh);
  assert.equal(refreshSeconds(values({ refresh: '30', from: '1', until: '2' })), 0);
});
