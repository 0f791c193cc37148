// How the explore page interprets responses: services, types, labels, notices and heatmap buckets.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exemplarsOf } from '../../static/phlare/charts/heatmap.js';
import { bucketOf } from '../../static/phlare/charts/heatmap_area.js';
import { sortServices } from '../../static/phlare/query/favourites.js';
import { countValues } from '../../static/phlare/query/labels.js';
import { namedTypes } from '../../static/phlare/query/profile_types.js';
import {
  initialState,
  failureTexts,
  hiddenText,
  missingNotice,
  preferredType,
  queryOf,
  resolutionText,
  serviceOf,
  servicesOf,
  typeOf,
  typesOf,
} from '../../static/phlare/query/query_data.js';

const CPU = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds',
  SPACE = 'memory:inuse_space:bytes:space:bytes';
const SERIES = [
  { service_name: 'web', __profile_type__: SPACE },
  { service_name: 'api', __profile_type__: CPU },
  { service_name: 'web', __profile_type__: CPU },
  { __profile_type__: CPU },
];

test('services are listed by name, each with its own types', () => {
  const services = servicesOf(SERIES);
  assert.deepEqual([...services.keys()], ['', 'api', 'web']);
  assert.deepEqual(typesOf(services, queryOf('web')), [SPACE, CPU]);
  assert.deepEqual(typesOf(services, '{service_name="api", region="eu"}'), [CPU]);
  for (const query of ['{}', '{region="eu"}', '{service_name="gone"}'])
    assert.deepEqual(typesOf(services, query), [SPACE, CPU]);
});

test('a query selects one service, all services, or other labels', () => {
  assert.equal(serviceOf(queryOf('a"b\\')), 'a"b\\');
  assert.equal(serviceOf('{}'), null);
  for (const query of ['{region="eu"}', '{service_name=~"a.*"}', '{']) assert.equal(serviceOf(query), undefined);
});

test('CPU time is the preferred type', () => {
  assert.equal(preferredType([SPACE, CPU]), CPU);
  assert.equal(preferredType([SPACE]), SPACE);
  assert.equal(preferredType(['x:y:z:a:b']), 'x:y:z:a:b');
  assert.equal(preferredType([]), '');
});

test('switching the service keeps the type if the service has it', () => {
  const services = servicesOf(SERIES);
  assert.equal(typeOf(services, queryOf('web'), SPACE), SPACE);
  assert.equal(typeOf(services, queryOf('api'), SPACE), CPU);
  assert.equal(typeOf(services, '{}', SPACE), SPACE);
});

test('without a query in the URL, the first favourite or else the first service is shown', () => {
  const services = servicesOf(SERIES.slice(0, 3));
  assert.deepEqual(initialState({ query: '', type: '' }, services, new Set()), { query: queryOf('api'), type: CPU });
  assert.deepEqual(initialState({ query: '', type: '' }, services, new Set(['web', 'gone'])), {
    query: queryOf('web'),
    type: CPU,
  });
  assert.deepEqual(initialState({ query: queryOf('web'), type: SPACE }, services, new Set()), {
    query: queryOf('web'),
    type: SPACE,
  });
  assert.equal(initialState({ query: '', type: '' }, servicesOf([]), new Set(['web'])), null);
});

test('types have readable, unique names', () => {
  const texts = (...types) => namedTypes(types).map(({ text }) => text);
  assert.deepEqual(texts(SPACE, CPU, 'gpu:busy:nanoseconds::', 'events:events:count::'), [
    'Memory in use',
    'CPU',
    'gpu · busy (nanoseconds)',
    'events (count)',
  ]);
  assert.deepEqual(texts(SPACE, 'memory:inuse_space:bytes::'), [
    `Memory in use · ${SPACE}`,
    'Memory in use · memory:inuse_space:bytes::',
  ]);
});

test('label values are sorted by frequency, and private labels are hidden', () => {
  const counted = countValues([
    { region: 'us', __name__: 'x' },
    { region: 'eu', zone: 'a' },
    { region: 'eu', zone: 'b' },
  ]);
  assert.deepEqual(
    [...counted],
    [
      [
        'region',
        [
          ['eu', 2],
          ['us', 1],
        ],
      ],
      [
        'zone',
        [
          ['a', 1],
          ['b', 1],
        ],
      ],
    ],
  );
});

test('services are filtered by name, and favourites come first', () => {
  assert.deepEqual(sortServices(['b', 'a', 'c'], new Set(['c']), ''), ['c', 'a', 'b']);
  assert.deepEqual(sortServices(['Web', 'api', 'webhook'], new Set(), ' WEB '), ['Web', 'webhook']);
});

const sources = (complete, ...missing) => ({
  sources: { complete, missing: missing.map((name) => ({ name, reason: 'timeout' })) },
});
test('the notice names missing sources, and warns if the result is incomplete', () => {
  assert.equal(missingNotice([sources(true)]), null);
  assert.equal(missingNotice([sources(true), sources(true, 'ingester-1')])[0], 'info');
  assert.match(
    missingNotice([sources(true), { sources: { complete: true, missing: [], approximate: true } }])[1],
    /approximate/,
  );
  const again = () => {};
  const [kind, text, way] = missingNotice(
    [sources(true, 'ingester-1'), sources(false, 'ingester-1', 'bucket'), { series: [] }],
    again,
  );
  assert.equal(kind, 'warn');
  assert.equal(way, again);
  assert.match(text, /ingester-1 \(timeout\).*bucket \(timeout\)/);
});

test('failed parts of the page are grouped by error message', () => {
  const away = new Error('Redis cannot be reached.'),
    late = new Error('Too late.');
  assert.deepEqual(failureTexts([]), []);
  const parts = (found) =>
    found.map(([text, error]) => [
      ['services', 'timeline', 'graph', 'labels'].filter((part) => text.includes(part)),
      error,
    ]);
  assert.deepEqual(parts(failureTexts([['labels', late]])), [[['labels'], late]]);
  const failures = [
    ['services', away],
    ['labels', late],
    ['the timeline', new Error(away.message)],
    ['the flame graph', away],
  ];
  assert.deepEqual(parts(failureTexts(failures)), [
    [['services', 'timeline', 'graph'], away],
    [['labels'], late],
  ]);
});

test('the notice gives the number and share of hidden frames', () => {
  const text = hiddenText({ hidden_nodes: 1234, hidden: 5, total: 100 });
  assert.match(text, /1.?234 .*frames/);
  assert.match(text, /5\.0 %/);
  assert.match(hiddenText({ hidden_nodes: 1, hidden: 5, total: 100 }), /1 .*frame\b/);
  assert.equal(hiddenText({ hidden_nodes: 0, hidden: 0, total: 0 }), '');
});

for (const [ms, text] of [
  [15_000, '15 s'],
  [90_000, '1.5 min'],
  [7_200_000, '2 h'],
]) {
  test(`a step of ${ms} ms is shown as ${text}`, () => assert.ok(resolutionText(ms).startsWith(`${text} `)));
}

test('a value belongs to the last bucket whose lower bound it reaches', () => {
  for (const [value, bucket] of [
    [0, 0],
    [9, 0],
    [10, 1],
    [25, 2],
    [1e9, 2],
  ])
    assert.equal(bucketOf([0, 10, 20], value), bucket);
});

test('exemplars of all steps are sorted by value', () => {
  const one = (value, time_ms) => ({ value, time_ms });
  assert.deepEqual(exemplarsOf([{ exemplars: [one(1, 5), one(9, 5)] }, { exemplars: [one(9, 4)] }]), [
    one(9, 4),
    one(9, 5),
    one(1, 5),
  ]);
});
