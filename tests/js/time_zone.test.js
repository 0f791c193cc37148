// Times in the page's time zone, which need not be that of the browser.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { tickText, timeTicks } from '../../static/phlare/charts/time_ticks.js';
import {
  clock,
  dateTime,
  fromField,
  inPageZone,
  parsePageTime,
  rangeText,
  toField,
} from '../../static/phlare/lib/time_range.js';

const HOUR = 3_600_000,
  DAY = 24 * HOUR;
const CHANGES = ['2026-03-29T01:00:00Z', '2026-10-25T01:00:00Z'].map(Date.parse); // of daylight saving time in Berlin

function inZone(name, check) {
  const usual = globalThis.document;
  globalThis.document = { getElementById: () => ({ textContent: name }) };
  try {
    check();
  } finally {
    globalThis.document = usual;
  }
}

for (const [zone, day, time] of [
  ['UTC', '07-31', '20:15:00'],
  ['Asia/Kathmandu', '08-01', '02:00:00'],
  ['America/St_Johns', '07-31', '17:45:00'],
]) {
  test(`times are written and read in ${zone}`, () =>
    inZone(zone, () => {
      const ms = Date.UTC(2026, 6, 31, 20, 15),
        written = `2026-${day} ${time}`;
      for (const text of [clock(ms), dateTime(ms), rangeText({ from: ms, until: ms + HOUR }), tickText(ms, 1000)])
        assert.ok(text.includes(time), text);
      assert.equal(toField(ms), written.replace(' ', 'T'));
      assert.equal(inPageZone('Since 2026-07-31 20:15:00 UTC.'), `Since ${written} ${zone}.`);
      assert.deepEqual(
        [fromField(toField(ms)), parsePageTime(written, 0), parsePageTime('2026-07-31 20:15Z', 0)],
        [ms, ms, ms],
      );
      assert.ok(Number.isNaN(parsePageTime('2026-02-30 08:00', 0)));
    }));
}

test('input around a clock change is read as Date reads it', () =>
  inZone('Europe/Berlin', () => {
    const expected = {
      '03-29T01:30': '03-29T00:30',
      '03-29T02:30': '03-29T01:30',
      '03-29T03:30': '03-29T01:30',
      '10-25T02:30': '10-25T00:30',
      '10-25T03:30': '10-25T02:30',
    };
    for (const [typed, utc] of Object.entries(expected))
      assert.equal(fromField(`2026-${typed}`), Date.parse(`2026-${utc}Z`), typed);
  }));

test('ticks are in the range, at equal distances, and no more than fit', () => {
  for (const length of [10_000, 900_000, HOUR, DAY, 30 * DAY]) {
    const from = 1_700_000_000_000,
      { step, ticks } = timeTicks(from, from + length, 8);
    assert.ok(ticks.length > 0 && ticks.length <= 9);
    ticks.forEach((tick, index) =>
      assert.ok(tick >= from && tick <= from + length && (!index || tick - ticks[index - 1] === step)),
    );
  }
});

test('ticks over several days name each day once', () =>
  inZone('Asia/Kathmandu', () => {
    const from = Date.UTC(2026, 11, 13, 10),
      { step, ticks } = timeTicks(from, from + 7 * DAY, 15);
    const texts = ticks.map((tick) => tickText(tick, step));
    assert.ok(step < DAY);
    for (const day of [14, 15, 16, 17, 18, 19, 20])
      assert.equal(texts.filter((text) => text.includes('Dec') && text.includes(day)).length, 1);
  }));

test('ticks stay round and distinct across a clock change', () =>
  inZone('Europe/Berlin', () => {
    for (const change of CHANGES) {
      for (const half of [2 * HOUR, 2 * DAY, 5 * DAY]) {
        const { step, ticks } = timeTicks(change - half, change + half, 24);
        assert.ok(ticks.length >= 12 && ticks.every((tick, index) => !index || tick > ticks[index - 1]));
        for (const tick of ticks) assert.equal(Date.parse(`${toField(tick)}Z`) % step, 0, toField(tick));
      }
    }
  }));
