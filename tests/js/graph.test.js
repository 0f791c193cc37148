// Completion and calculations of the metrics page.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { quantity } from '../../static/phlare/lib/format.js';
import {
  profilesOf,
  rangeParameters,
  seriesNames,
  splitAtError,
  tableRows,
} from '../../static/phlare/pages/graph/graph_data.js';
import { complete, completionAt } from '../../static/phlare/pages/graph/promql_completion.js';

/** Return the text and the completion context of an expression in which | marks the caret. */
const context = (marked) => [marked.replace('|', ''), completionAt(marked.replace('|', ''), marked.indexOf('|'))];

test('completion replaces the name or value at the caret', () => {
  for (const [marked, kind, metric, suggestion, expected] of [
    ['sum(ra|', 'metric', undefined, 'rate(', 'sum(rate(|'],
    ['ra|t(x[5m])', 'metric', undefined, 'rate(', 'rate(|x[5m])'],
    ['a{b="{"} / on (c) ht|', 'metric', undefined, 'http.requests', 'a{b="{"} / on (c) {"http.requests"}|'],
    ['a and u|', 'metric', undefined, 'up', 'a and up|'],
    ['sum by (job, p|) (up)', 'grouping', undefined, 'pod', 'sum by (job, pod|) (up)'],
    ['a{b="c"} + up{job="x,}", p|', 'name', 'up', 'pod', 'a{b="c"} + up{job="x,}", pod=|'],
    ['rate(up{pod="a|"}[5m])', 'value', 'up', 'a"b', 'rate(up{pod="a\\"b"|}[5m])'],
    ['up{pod=| + b{c="d"}', 'value', 'up', 'a', 'up{pod="a"|} + b{c="d"}'],
  ]) {
    const [text, at] = context(marked),
      done = complete(text, at, suggestion);
    assert.deepEqual(
      [at.kind, at.metric, `${done.text.slice(0, done.caret)}|${done.text.slice(done.caret)}`],
      [kind, metric, expected],
    );
  }
});

test('nothing is suggested in durations, numbers, strings, comments or in place of an operator', () => {
  for (const marked of ['|', 'x[5m|', 'x > 1e|', 'label_join(x, "a|', 'x # u|', 'sum(x) b|', 'x o|'])
    assert.equal(context(marked)[1].kind, 'none', marked);
});

test('the last step is the end of the range', () => {
  assert.deepEqual(rangeParameters('up', { from: 1000, until: 50_123 }, 15), {
    query: 'up',
    start: 5.123,
    end: 50.123,
    step: 15,
  });
});

test('the ticks of an axis share the unit of its step', () => {
  assert.deepEqual(
    [0, 500, 1000, 1500].map((mib) => quantity(mib * 2 ** 20, 'bytes', 500 * 2 ** 20)),
    ['0 MiB', '500 MiB', '1000 MiB', '1500 MiB'],
  );
});

test('series are named by the labels that differ', () => {
  assert.deepEqual(
    seriesNames([
      { __name__: 'up', job: 'a', pod: 'x' },
      { __name__: 'up', job: 'a' },
    ]),
    ['pod=x', '{}'],
  );
  assert.deepEqual(seriesNames([{ __name__: 'up', job: 'a' }]), ['up job=a']);
});

test('the table shows every type of result without rounding', () => {
  const texts = (resultType, result) => tableRows({ resultType, result }, String).map(({ text }) => text);
  assert.deepEqual(texts('vector', [{ value: [1, '0.123456789'] }, { histogram: [1, { count: '2', sum: '3' }] }]), [
    '0.123456789',
    'histogram: count 2, sum 3',
  ]);
  assert.deepEqual(
    texts('matrix', [
      {
        values: [
          [1, 'NaN'],
          [2, '4'],
        ],
      },
    ]),
    ['NaN at 1000\n4 at 2000'],
  );
  assert.deepEqual(texts('scalar', [1, '+Inf']), ['+Inf']);
});

test('the position of an error counts code points', () => {
  assert.deepEqual(splitAtError('a\n"😀" b c', { start: 6, end: 7 }), {
    before: 'a\n"😀" ',
    wrong: 'b',
    after: ' c',
    line: 2,
    column: 5,
  });
});

test('a series leads to the profiles of its process, or else of its service', () => {
  const profiled = [
    { service_name: 'other', instance: 'host' },
    { service_name: 'pay', pod: 'pay-1' },
  ];
  const queries = [{ job: 'cadvisor', pod: 'pay-1' }, { job: 'shop/pay', instance: 'host' }, { job: 'node' }].map(
    (labels) => profilesOf(labels, profiled)?.query,
  );
  assert.deepEqual(queries, ['{service_name="pay", pod="pay-1"}', '{service_name="pay"}', undefined]);
});
