// Formats series for display.
import { formatSelector } from './selector.js';

// Labels that the server adds when it stores a series. They do not affect its placement on the ring.
const ADDED = new Set([
  '__service_name__',
  '__type__',
  '__unit__',
  '__period_type__',
  '__period_unit__',
  '__profile_type__',
]);

/** Format a stored series as a user would type it, without the labels that the server adds. */
export function seriesText(labels) {
  return formatSelector(
    Object.entries(labels)
      .filter(([name]) => !ADDED.has(name))
      .map(([name, value]) => ({ name, op: '=', value })),
  );
}
