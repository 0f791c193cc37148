// Number formatting.

const DURATIONS = [
  [3600e9, 'h'],
  [60e9, 'min'],
  [1e9, 's'],
  [1e6, 'ms'],
  [1e3, 'µs'],
  [1, 'ns'],
];
const BYTES = [
  [2 ** 40, 'TiB'],
  [2 ** 30, 'GiB'],
  [2 ** 20, 'MiB'],
  [2 ** 10, 'KiB'],
  [1, 'B'],
];
const COUNTS = [
  [1e12, 'T'],
  [1e9, 'G'],
  [1e6, 'M'],
  [1e3, 'k'],
  [1, ''],
];
const SCALES = { nanoseconds: DURATIONS, bytes: BYTES, '%': [[1, '%']] };

/**
 * Format a value with three significant digits, in the unit that suits `magnitude`.
 * @param {string | {name: string, calls: number}} [unit] with `calls`, the value is divided by that number
 */
export function quantity(value, unit, magnitude = value) {
  if (typeof unit === 'object' && unit?.calls) return quantity(value / unit.calls, unit.name, magnitude / unit.calls);
  const scale = SCALES[String(unit)] || COUNTS;
  const [size, name] = scale.find(([limit]) => Math.abs(magnitude) >= limit) || scale[scale.length - 1];
  const number = value / size; // four integer digits are all shown, as on the server: 1023 KiB
  return `${Math.abs(number) < 1000 ? +number.toPrecision(3) : Math.round(number)} ${name}`.trim();
}

/**
 * A change with its sign.
 * @param {(size: number) => string} format
 */
export const formatSigned = (change, format) =>
  `${change > 0 ? '+' : change < 0 ? '−' : ''}${format(Math.abs(change))}`;

export const percent = (part) => `${(100 * part).toFixed(part && Math.abs(part) < 0.001 ? 3 : 1)} %`;

/** A rate per second; small rates are not shown as 0. `noun` starts with a space. */
export const rate = (value, noun = '') =>
  `${value > 0 && value < 0.05 ? 'under 0.1' : quantity(+value.toFixed(1))}${noun}/s`;

/** Seconds as "4.2 s", "1 min 42 s" or "3 h 5 min". */
export function age(seconds) {
  if (seconds < 60) return `${seconds.toFixed(1)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${Math.floor(seconds % 60)} s`;
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`;
  return `${Math.floor(seconds / 86400)} d`;
}

/** Format an elapsed time given in seconds. */
export const ago = (seconds) => `${age(Math.max(0, seconds))} ago`;

/** The unrounded value, for a title attribute. */
export const exact = (value, unit) => `${value.toLocaleString('en')} ${unit}`.trim();

export const capitalise = (text) => text[0].toUpperCase() + text.slice(1);

/** A count with its noun: "1 frame", "1,200 frames". */
export const formatCount = (count, noun, nouns = `${noun}s`) =>
  `${count.toLocaleString()} ${count === 1 ? noun : nouns}`;
