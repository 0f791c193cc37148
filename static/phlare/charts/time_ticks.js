// The ticks of a time axis, in the page's time zone.
import { UNITS } from '../lib/time_range.js';
import { fromWallClock, offsetAt, zonedFormat } from '../lib/time_zone.js';

const STEPS = Object.entries({
  s: [1, 2, 5, 10, 15, 30],
  m: [1, 2, 5, 10, 15, 30],
  h: [1, 2, 3, 6, 12],
  d: [1, 2, 7, 14, 28],
}).flatMap(([unit, counts]) => counts.map((count) => count * UNITS[unit]));

/** At most `most` tick timestamps in a range, at round times. */
export function timeTicks(from, until, most) {
  const step =
    STEPS.find((length) => (until - from) / length <= most) ?? Math.ceil((until - from) / most / UNITS.d) * UNITS.d;
  const offset = offsetAt(from),
    ticks = [];
  for (let tick = Math.ceil((from + offset) / step) * step; ; tick += step) {
    const timeMs = step > UNITS.h ? fromWallClock(tick) : tick - offset; // long steps follow daylight saving time
    if (!(timeMs <= until)) return { step, ticks };
    ticks.push(timeMs);
  }
}

/** A time axis label with the precision that the step needs. Midnight is labelled with the date. */
export function tickText(ms, step) {
  const isDate = step >= UNITS.d || (ms + offsetAt(ms)) % UNITS.d === 0;
  return zonedFormat(
    isDate
      ? { month: 'short', day: 'numeric' }
      : { hour: '2-digit', minute: '2-digit', second: step < UNITS.m ? '2-digit' : undefined },
  ).format(ms);
}
