import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ruleFile } from '../../static/phlare/pages/graph/rule_draft.js';

const exprOf = (query) => /expr: \|-\n(.*)\n {8}for:/s.exec(ruleFile(query, 60))[1].replace(/^ {10}/gm, '');
const nameOf = (query) => /alert: (.*)/.exec(ruleFile(query, 60))[1];

test('the threshold applies to the whole query', () => {
  for (const [query, expected] of [
    ['sum by (a) (rate(http_total{b!="c"}[5m]))', 'sum by (a) (rate(http_total{b!="c"}[5m])) > 60'],
    ['up # a > b', 'up # a > b\n> 60'],
    ['a or vector(0)', '(a or vector(0)) > 60'],
    ['a UNLESS on (job) b', '(a UNLESS on (job) b) > 60'],
    ['a and b # note', '(a and b # note\n) > 60'],
    ['a{op="or"} / (b or c)', 'a{op="or"} / (b or c) > 60'],
  ])
    assert.equal(exprOf(query), expected);
});

test('a comparison that leaves series untested is no condition', () => {
  for (const query of [
    'a > 5 or vector(0)',
    'a > bool 5',
    'a >= bool 5',
    'a / (b > 0)',
    'a unless b > 5',
    'count(up == 0)',
  ])
    assert.match(exprOf(query), / > 60$/, query);
});

test('a query with a condition is unchanged', () => {
  for (const query of [
    'up == 0',
    '((a >= 1))',
    'absent(a{b="c"})',
    'a > 1 or (b < 2)',
    'a and b > 5',
    'a != 1 unless b',
  ])
    assert.equal(exprOf(query), query);
});

test('a rule is named after its metric and the values that it selects', () => {
  assert.equal(nameOf('sum by (a) (rate(http_total{b!="c"}[5m]))'), 'HttpTotalHigh');
  assert.equal(nameOf('up == 0'), 'UpAlert');
  assert.equal(nameOf('up{job="web-shop"}'), 'UpWebShopHigh');
  assert.equal(nameOf('up{job=~"a: #b|c"} + up{job=~"a: #b|c"}'), 'UpABCHigh');
});
