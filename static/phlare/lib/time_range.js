// Parses and formats times. The grammar is the same as in phlareweb/common/text/units.py; tests/js/written_times.json checks
// both.
import { fromWallClock, offsetAt, timeZone, zonedFormat } from './time_zone.js';
import { readings, trimInvisible } from './written_numbers.js';

/** Milliseconds. */
export const UNITS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };
/** Milliseconds by unit name. */
const WORDS = Object.fromEntries(
  [
    ['ns nanosecond nanoseconds', 1e-6],
    ['us µs μs microsecond microseconds', 1e-3],
    ['ms msec millisecond milliseconds', 1],
    ['s sec secs second seconds', UNITS.s],
    ['m min mins minute minutes', UNITS.m],
    ['h hr hrs hour hours', UNITS.h],
    ['d day days', UNITS.d],
    ['w week weeks', UNITS.w],
    ['mon month months', 30 * UNITS.d],
    ['y year years', 365 * UNITS.d],
  ].flatMap((/** @type {[string, number]} */ [words, ms]) => words.split(' ').map((word) => [word, ms])),
);
const PART = /(\d+(?:\.\d+)?)\s*([a-zµμ]+)\s*/g;
const SPAN = new RegExp(`^(?:${PART.source})+$`);
const EPOCH = /^(\d+(?:[ _,]\d{3})*)(?:\.(\d+))?$/;
const EPOCH_DIGITS = [
  [11, 3],
  [14, 0],
  [17, -3],
  [19, -6],
]; // most digits before the point, and the power that makes them milliseconds
const MIN_DIGITS = 9; // shorter numbers are before 1973; 30 does not mean a time in 1970
const ISO =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?(?:\s*(Z|UTC|GMT)|\s*([+ -])([01]\d|2[0-3]):?([0-5]\d)?)?)?$/i;
const OTHER_DATE = /^(\d{1,4})([./-])(\d{1,2})\2(\d{1,4})((?:[T ].*)?)$/; // a date in a regional format
const LAST_MS = 9_223_372_036_854; // of the server's clock
const MAX_CHARS = 64;

const CLOCK = { hour: '2-digit', minute: '2-digit', second: '2-digit' };

/** Examples for error messages. */
const TIME_FORMS = 'now-1h30m, 2h ago, 2026-01-31 08:00 or Unix time';

/** Milliseconds of a calendar date in UTC; NaN if the date does not exist. */
function calendar(...parts) {
  const [year, month, day, hour = 0, minute = 0, second = 0] = parts.map((part) => Number(part ?? 0));
  const date = new Date(Date.UTC(year, month - 1, day, hour, minute, second));
  const isThere =
    date.getUTCMonth() === month - 1 &&
    date.getUTCDate() === day &&
    hour < 24 &&
    minute < 60 &&
    second < 60 &&
    year > 99;
  return isThere ? date.getTime() : NaN;
}

function spanMs(text) {
  if (!SPAN.test(text)) return NaN;
  return [...text.matchAll(PART)].reduce(
    (sum, [, number, unit]) => sum + Number(number) * (Object.hasOwn(WORDS, unit) ? WORDS[unit] : NaN),
    0,
  );
}

function epochMs(text) {
  const [, written, fraction = ''] = EPOCH.exec(text) ?? [];
  if (written === undefined) return NaN;
  const all = written.replace(/[ _,]/g, '');
  const date = all.length === 8 && !fraction ? calendar(all.slice(0, 4), all.slice(4, 6), all.slice(6)) : NaN;
  if (!Number.isNaN(date)) return date;
  const digits = all.replace(/^0+(?=.)/, '');
  if (digits === '0') return 0;
  if (digits.length < MIN_DIGITS) return NaN;
  const power = EPOCH_DIGITS.find(([most]) => digits.length <= most)?.[1];
  if (power === undefined) return NaN;
  return Number(
    power > 0 ? digits + fraction.slice(0, power).padEnd(power, '0') : digits.slice(0, digits.length + power),
  );
}

/** `zoned` converts a date without a time zone, read as UTC, to its timestamp. */
function isoMs(text, zoned) {
  const found = ISO.exec(text);
  if (!found) return NaN;
  const [, year, month, day, hour, minute, second, fraction = '', utc, sign, zoneHours, zoneMinutes = 0] = found;
  const ms = calendar(year, month, day, hour, minute, second) + Number(fraction.slice(0, 3).padEnd(3, '0'));
  if (!sign) return utc || Number.isNaN(ms) ? ms : zoned(ms);
  return ms + (sign === '-' ? 1 : -1) * (Number(zoneHours) * UNITS.h + Number(zoneMinutes) * UNITS.m);
}

/** Parse a time to milliseconds; NaN if it is invalid. A date without a time zone is UTC, as in all URLs. */
export function parseTime(text, nowMs, zoned = (ms) => ms) {
  const clean = trimInvisible(text);
  if (clean.length > MAX_CHARS) return NaN;
  if (clean.toLowerCase() === 'now') return nowMs;
  const written = epochMs(clean),
    fixed = Number.isNaN(written) ? isoMs(clean, zoned) : written;
  if (!Number.isNaN(fixed)) return fixed >= 0 && fixed <= LAST_MS ? fixed : NaN;
  const [only = '', another] = readings(clean);
  if (another !== undefined) return NaN;
  const words = only.replace(/(\d ?)M(?![A-Za-z])/g, '$1mon'); // a capital M is a month, as in Grafana
  const [, sign, offset] = /^(?:now)?\s*([+-])\s*(.+)$/i.exec(words) ?? [];
  const span = spanMs((offset ?? words.replace(/\s*ago$/i, '')).toLowerCase());
  return Math.min(Math.max(Math.floor(nowMs + (sign === '+' ? span : -span)), 0), LAST_MS);
}

/** Parse a time from a form, where a date without a time zone is in the page's zone. */
export const parsePageTime = (text, nowMs) => parseTime(text, nowMs, fromWallClock);

/** All possible ISO readings of a date such as 01/02/2027 or 31.1.27. */
function days(text) {
  const [, first, , second, third, rest] = OTHER_DATE.exec(text) ?? [];
  if (first === undefined) return [];
  const orders =
    first.length === 4
      ? [[first, second, third]]
      : [
          [third, second, first],
          [third, first, second],
        ];
  return [
    ...new Set(
      orders.map(
        ([year, month, day]) =>
          `${year.length === 4 ? year : `20${year}`}-${month.padStart(2, '0')}-${day.padStart(2, '0')}${rest}`,
      ),
    ),
  ];
}

/** The error message for an invalid time, with suggestions; `where` is the name of the field. */
export function noTime(text, where) {
  const clean = trimInvisible(text),
    shown = `"${clean.slice(0, 40)}" (${where})`;
  const meant =
    clean.length > MAX_CHARS
      ? []
      : ([readings, days]
          .map((ways) => ways(clean).filter((reading) => !Number.isNaN(parseTime(reading, LAST_MS))))
          .find((ways) => ways.length) ?? []);
  if (meant.length > 1) return `${shown} is ambiguous: write ${meant.join(' or ')}.`;
  return `${shown} is not a valid time. Use ${meant[0] ?? `a format such as ${TIME_FORMS}`}.`;
}

/** Both ends of a range in milliseconds; the last hour if {@link rangeError} finds an error. */
export function resolve({ from, until }, nowMs) {
  const range = { from: parseTime(from, nowMs), until: parseTime(until, nowMs) };
  return range.from < range.until ? range : { from: nowMs - UNITS.h, until: nowMs };
}

/** The error message for an invalid time range; empty if the range is valid. */
export function rangeError(range, nowMs) {
  const wrong = ['from', 'until'].find((edge) => Number.isNaN(parseTime(range[edge], nowMs)));
  if (wrong) return noTime(range[wrong], wrong);
  return parseTime(range.from, nowMs) < parseTime(range.until, nowMs)
    ? ''
    : 'The start time must be before the end time.';
}

/** Whether a time, or a range, is relative to now. */
export const moves = (text) => parseTime(text, LAST_MS) - parseTime(text, LAST_MS - 1) === 1;
export const isRelative = ({ from, until }) => moves(from) || moves(until);

/** A selection from the URL ("from-until" in milliseconds); null for none. */
export function selectedRange(text) {
  const [from, until] = /^(\d{1,15})-(\d{1,15})$/.exec(text)?.slice(1).map(Number) ?? [0, 0];
  return from < until ? { from, until } : null;
}

/** The part of a selection that is within a range, or null. */
export function innerRange(text, outer) {
  const selected = selectedRange(text);
  if (!selected) return null;
  const from = Math.max(selected.from, outer.from),
    until = Math.min(selected.until, outer.until);
  return from < until ? { from, until } : null;
}

/** Format options for a timestamp; the current year is omitted. */
function style(ms) {
  const year = toField(ms).slice(0, 4) === toField(Date.now()).slice(0, 4) ? undefined : 'numeric';
  return { ...CLOCK, year, month: 'short', day: 'numeric' };
}

export const dateTime = (ms) => zonedFormat(style(ms)).format(ms);

export const clock = (ms) => zonedFormat(CLOCK).format(ms);

/** A range as text with its time zone, without repeating what both ends have in common. */
export const rangeText = ({ from, until }) =>
  zonedFormat({ ...style(from), timeZoneName: 'short' }).formatRange(from, until);

/** Convert to and from the value of a datetime-local field, in the page's time zone. */
export const toField = (ms) => new Date(ms + offsetAt(ms)).toISOString().slice(0, 19);
export const fromField = (text) => isoMs(text, fromWallClock);

/** Convert the UTC times in a message of the server. */
export const inPageZone = (message) =>
  message.replace(/[\d-]{10} [\d:]{8} UTC/g, (text) => `${toField(isoMs(text)).replace('T', ' ')} ${timeZone()}`);
