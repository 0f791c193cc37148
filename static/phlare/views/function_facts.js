// Tables of a function's values by release and by service.
import { visible } from '../flame/frame_name.js';
import { cell, element } from '../lib/dom.js';
import { percent, formatSigned } from '../lib/format.js';
import { dateTime } from '../lib/time_range.js';

const MAX_RELEASES = 10;
const MAX_SERVICES = 100;

const row = (...cells) => element('tr', {}, ...cells);
const headingCell = (scope, ...content) => element('th', { scope }, ...content);

function table(caption, heads, rows) {
  return element(
    'table',
    {},
    element('caption', {}, caption),
    element('thead', {}, row(...heads.map((head) => headingCell('col', head)))),
    element('tbody', {}, ...rows),
  );
}

/**
 * The share of a function in each release, oldest first, without the releases that changed nothing.
 * @param response of /api/v1/history by version
 */
export function sharesByRelease({ series }) {
  const sum = (points, name) => points.reduce((total, point) => total + point[name], 0);
  const releases = series
    .filter(({ labels }) => labels.version)
    .map(({ labels, points }) => ({
      version: labels.version,
      since: points[0].timestamp_ms,
      share: sum(points, 'total_value') / sum(points, 'whole'),
    }))
    .sort((a, b) => a.since - b.since);
  return releases
    .map((release, at) => ({ ...release, change: at ? release.share - releases[at - 1].share : null }))
    .filter(({ change }) => change === null || percent(Math.abs(change)) !== percent(0));
}

/** The table of shares by release, newest first, or null if there are none. */
export function releaseTable(response) {
  const releases = sharesByRelease(response).slice(-MAX_RELEASES).reverse();
  return releases.length
    ? table(
        "Releases that changed this function's share",
        ['Release', 'Share', 'Change'],
        releases.map(({ version, since, share, change }) =>
          row(
            element('th', { scope: 'row', title: `Since ${dateTime(since)}` }, visible(version)),
            cell(percent(share)),
            cell(change === null ? '' : formatSigned(change, (size) => `${(100 * size).toFixed(1)} points`)),
          ),
        ),
      )
    : null;
}

/**
 * The services and releases that ran a function, most recent first, as {labels, from, until}.
 * @param compacted a response of /api/v1/occurrences
 * @param recent the function's /api/v1/timeline by service and version
 */
export function servicesOf(compacted, recent) {
  const found = new Map();
  const add = ({ service_name: service, version }, from, until) => {
    const key = JSON.stringify([service, version || '']),
      known = found.get(key) ?? { from, until };
    found.set(key, {
      labels: { service_name: service, ...(version && { version }) },
      from: Math.min(from, known.from),
      until: Math.max(until, known.until),
    });
  };
  for (const occurrence of compacted.occurrences) add(occurrence.labels, occurrence.from_ms, occurrence.until_ms);
  for (const { labels, timestamps_ms: times, values } of recent.series) {
    const seen = times.filter((_, at) => values[at]);
    if (seen.length) add(labels, seen[0] - recent.step_ms, seen.at(-1));
  }
  return [...found.values()].sort((a, b) => b.until - a.until);
}

/** The result of servicesOf as a table. `link` returns the URL of a row. */
export function serviceTable(services, link, isComplete) {
  const caption = services.length
    ? 'Services that ran this function in the last year'
    : 'No service ran this function in the last year';
  return table(
    `${caption}${isComplete ? '' : ' (partial result)'}`,
    ['Service', 'Since', 'Until'],
    services
      .slice(0, MAX_SERVICES)
      .map((entry) =>
        row(
          headingCell('row', element('a', { href: link(entry) }, visible(Object.values(entry.labels).join(' ')))),
          cell(dateTime(entry.from)),
          cell(dateTime(entry.until)),
        ),
      ),
  );
}
