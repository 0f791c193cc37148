// The time zone of all pages. The server reads it from a cookie (ingest/ui/time_zone.py) and names it in the header's
// button, so times that the server formats and times that scripts format agree.

const COOKIE = 'phlare_time_zone';
const YEAR_SECONDS = 31_536_000;

/** The IANA name of the page's time zone. */
export const timeZone = () => globalThis.document?.getElementById('time-zone')?.textContent.trim() ?? 'UTC';

const formats = new Map();

/**
 * A cached date format in the page's time zone, with a 24-hour clock as on the server.
 * @param {object} options those of Intl.DateTimeFormat
 * @param {string | string[]} [locale] by default the browser's
 */
export function zonedFormat(options, locale = []) {
  /** @type {Intl.DateTimeFormatOptions} */
  const all = { ...options, timeZone: timeZone(), hourCycle: 'h23' };
  const key = JSON.stringify([all, locale]);
  if (!formats.has(key)) formats.set(key, new Intl.DateTimeFormat(locale, all));
  return formats.get(key);
}

/** The offset of the page's time zone at a timestamp, in milliseconds east of UTC. */
export function offsetAt(ms) {
  const [, sign, hours = 0, minutes = 0] = /GMT(?:(.)(\d+):(\d+))?/.exec(
    zonedFormat({ timeZoneName: 'longOffset' }, 'en').format(ms),
  );
  return (sign === '+' ? 60_000 : -60_000) * (Number(hours) * 60 + Number(minutes));
}

/** The timestamp at which the zone's clocks show `wallMs`. Of two such timestamps, this is the earlier. */
export function fromWallClock(wallMs) {
  const [before, after] = [-86_400_000, 86_400_000].map((shift) => offsetAt(wallMs + shift));
  return wallMs - ([before, after].find((offset) => offsetAt(wallMs - offset) === offset) ?? before);
}

/** Make the header's button switch between UTC and the browser's time zone. */
export function timeZoneButton() {
  const button = document.querySelector('#time-zone');
  const other = timeZone() === 'UTC' ? new Intl.DateTimeFormat().resolvedOptions().timeZone : 'UTC';
  if (!button?.dataset.path || other === timeZone()) return;
  button.disabled = false;
  button.title += `. Switch to ${other}`;
  button.addEventListener('click', () => {
    document.cookie = `${COOKIE}=${other}; path=${button.dataset.path}; max-age=${YEAR_SECONDS}; samesite=lax`;
    location.reload();
  });
}
