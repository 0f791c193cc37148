import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  MAX_COLUMNS,
  columnsOf,
  labelsToCompare,
  narrowQuery,
  sharesAcross,
} from '../../static/phlare/pages/explore/shares_across.js';
import { countValues } from '../../static/phlare/query/labels.js';

const column = (total, totals, isCut = false) => ({
  total,
  isCut,
  rows: Object.entries(totals).map(([name, value]) => ({ name, total: value, self: name === 'main' ? 0 : value })),
});
const table = (columns, measure = 'total') =>
  sharesAcross(columns, measure).map(({ name, shares, spread }) => [name, shares, spread]);

test('shares are relative to each column, so ten times the traffic is not a difference', () => {
  const columns = [
    column(8, { main: 8, parse: 2 }),
    column(80, { main: 80, parse: 20 }),
    column(4, { main: 4, parse: 1, tax: 2 }),
  ];
  assert.deepEqual(table(columns), [
    ['tax', [0, 0, 0.5], 0.5],
    ['main', [1, 1, 1], 0],
    ['parse', [0.25, 0.25, 0.25], 0],
  ]);
  assert.deepEqual(
    table(columns, 'self').map(([name]) => name),
    ['tax', 'parse'],
  );
});

test('the share in an empty or truncated column is unknown, not zero', () => {
  assert.deepEqual(table([column(4, { parse: 2 }), column(0, {}), column(4, {}, true)]), [
    ['parse', [0.5, null, null], 0],
  ]);
});

test('the largest values are compared unless some were chosen, in version order', () => {
  assert.deepEqual(columnsOf([], ['1.10.0', '1.9.0', '2', '3', '4', '5', '0']), [
    '1.9.0',
    '1.10.0',
    '2',
    '3',
    '4',
    '5',
  ]);
  assert.deepEqual(columnsOf(['b', 'a', 'b'], ['c']), ['a', 'b']);
  assert.equal(
    columnsOf(
      Array.from({ length: 40 }, (_, at) => `${at}`),
      [],
    ).length,
    MAX_COLUMNS,
  );
});

test('a column keeps every condition of the query', () => {
  assert.deepEqual(
    ['{}', 'cpu:x{a=~"\\d}", }', 'cpu:x'].map((query) => narrowQuery(query, 'pod', 'p"')),
    ['{pod="p\\""}', 'cpu:x{a=~"\\d}", pod="p\\""}', 'cpu:x{pod="p\\""}'],
  );
});

test('labels with one value are not offered, and releases come first', () => {
  const series = [
    { __name__: 'a', az: '1', service_name: 's', version: '1', job: 'x' },
    { __name__: 'b', az: '2', service_name: 's', version: '2' },
  ];
  assert.deepEqual(labelsToCompare({ labels: countValues(series), truncated: new Set() }), ['version', 'az']);
  assert.deepEqual(labelsToCompare({ labels: countValues(series), truncated: new Set(['az']) }), ['version']);
});
