// Parsing and formatting of the time ranges in URLs and forms.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readFileSync } from 'node:fs';
import {
  fromField,
  innerRange,
  isRelative,
  parseTime,
  moves,
  noTime,
  rangeError,
  rangeText,
  resolve,
  toField,
} from '../../static/phlare/lib/time_range.js';
import { noCount, readings } from '../../static/phlare/lib/written_numbers.js';

const {
  now_ms: NOW,
  times,
  no_times: noTimes,
  proposals,
  numbers,
} = JSON.parse(readFileSync(new URL('written_times.json', import.meta.url), 'utf-8'));
for (const [text, ms] of times)
  test(`${JSON.stringify(text)} is read as the server reads it`, () => assert.equal(parseTime(text, NOW), ms));
for (const text of noTimes)
  test(`${JSON.stringify(text)} is not a timestamp`, () => assert.ok(Number.isNaN(parseTime(text, NOW))));
for (const [text, ways] of numbers)
  test(`the numbers of ${JSON.stringify(text)} are read as the server reads them`, () =>
    assert.deepEqual(readings(text), ways));
for (const [text, meant] of Object.entries(proposals))
  test(`${JSON.stringify(text)} is rejected with its possible meanings`, () =>
    assert.ok(Number.isNaN(parseTime(text, NOW)) && noTime(text, 'from').includes(meant.join(' or '))));

test('an ambiguous number in a form is rejected with both interpretations', () => {
  assert.deepEqual(['', ' 100 ', "1'000"].map(noCount), ['', '', '']);
  assert.match(noCount('1.000'), /write 1 or 1000\./);
  assert.match(noCount('1.5'), /not a whole number/);
  assert.match(noCount('fast'), /not a whole number/);
});

test('the error for an invalid range names the value and the field', () => {
  assert.match(rangeError({ from: 'now-1x', until: 'now' }, NOW), /now-1x.*from/);
  assert.match(rangeError({ from: 'now-1h', until: 'soon' }, NOW), /soon.*until/);
  assert.match(rangeError({ from: 'now', until: 'now-1h' }, NOW), /before/);
  assert.equal(rangeError({ from: '2h ago', until: 'now' }, NOW), '');
  assert.deepEqual(resolve({ from: '2h ago', until: 'now' }, NOW), { from: NOW - 7_200_000, until: NOW });
});

test('a formatted range names its time zone', () => assert.match(rangeText({ from: NOW - 60_000, until: NOW }), /UTC/));

test('a formatted range names each day once, and the year only if it is not the current one', () => {
  const noon = Date.UTC(2023, 4, 6, 12),
    today = new Date().setUTCHours(12, 0, 0, 0);
  assert.match(rangeText({ from: noon, until: noon + 60_000 }), /^[^–]*\bMay\b[^–]*–[^–]*$/);
  assert.match(rangeText({ from: noon, until: noon + 60_000 }), /2023/);
  assert.equal(rangeText({ from: noon, until: noon + 60_000 }).match(/May/g).length, 1);
  assert.equal(rangeText({ from: noon, until: noon + 86_400_000 }).match(/May/g).length, 2);
  assert.doesNotMatch(rangeText({ from: today, until: today + 60_000 }), new RegExp(new Date().getFullYear()));
});

test('only ranges relative to now move', () => {
  assert.ok(isRelative({ from: 'now-1h', until: 'now' }));
  assert.ok(moves('2h ago') && moves('now-3mon') && !moves('2026-01-31') && !moves('x'));
  assert.ok(!isRelative({ from: '1', until: '2' }));
});

test('an inner range is clipped to the outer one', () => {
  const outer = { from: 100, until: 200 };
  assert.deepEqual(innerRange('120-150', outer), { from: 120, until: 150 });
  assert.deepEqual(innerRange('50-150', outer), { from: 100, until: 150 });
  for (const text of ['', '300-400', '150-120', 'x', '150-150']) assert.equal(innerRange(text, outer), null);
});

test('a timestamp survives a round trip through a form field', () => {
  assert.equal(fromField(toField(NOW)), NOW);
  assert.ok(Number.isNaN(fromField('')));
});

test('a range is clamped to 1970, so that no URL gives an invalid Date', () => {
  assert.deepEqual(resolve({ from: 'now-999999999w', until: 'now' }, NOW), { from: 0, until: NOW });
});
