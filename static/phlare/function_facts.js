// Tables of a function's values by source line and by release.
import { percent, quantity, signed } from './format.js';
import { visible } from './frame_name.js';
import { cell, element } from './page.js';
import { dateTime } from './time_range.js';

const MOST_RELEASES = 10;
const MOST_SERVICES = 100;

const row = (...cells) => element('tr', {}, ...cells);
const named = (scope, ...content) => element('th', { scope }, ...content);

function table(caption, heads, rows) {
  return element('table', {}, element('caption', {}, caption), element('thead', {}, row(...heads.map((head) => named('col', head)))), element('tbody', {}, ...rows));
}

/**
 * The lines in a response of /api/v1/function, grouped by file, or the reason why there are none. Each line links to
 * its source. Bars are relative to the function, percentages to all profiles. `isPart`: the graphs beside the table
 * show only some of the calls.
 */
export function lineTable({ lines, revision, unit, whole, total_value: all }, isPart = false) {
  const known = lines.filter(({ file, line }) => file || line);
  if (!known.length) return element('p', { class: 'dim' }, all ? 'These profiles have no source location for this function.' : 'This function is not in these profiles.');
  const value = (part) => element('td', { style: `--share: ${part / all}` }, quantity(part, unit), ' ', element('small', {}, percent(part / whole)));
  const rows = known.flatMap(({ file, line, url, self_value: self, total_value: total }, at) => {
    const text = line ? `Line ${line}` : 'Unknown line';
    const link = url ? element('a', { href: url, target: '_blank', rel: 'noopener noreferrer' }, text) : text;
    return [file !== known[at - 1]?.file && row(element('th', { scope: 'rowgroup', colspan: 3, class: 'file' }, file ? visible(file) : 'Unknown file')), row(named('row', link), value(self), value(total))];
  });
  const commit = revision.replace(/^([0-9a-f]{10})[0-9a-f]{30,}$/, '$1');
  return table(`Source lines${commit ? ` at ${visible(commit)}` : ''}${isPart ? ', all calls' : ''}`, ['Line', 'Self', 'Total'], rows);
}

/**
 * The share of a function in each release, oldest first, without the releases that changed nothing.
 * @param response of /api/v1/history by version
 */
export function sharesByRelease({ series }) {
  const sum = (points, name) => points.reduce((total, point) => total + point[name], 0);
  const releases = series.filter(({ labels }) => labels.version)
    .map(({ labels, points }) => ({ version: labels.version, since: points[0].timestamp_ms, share: sum(points, 'total_value') / sum(points, 'whole') }))
    .sort((a, b) => a.since - b.since);
  return releases.map((one, at) => ({ ...one, change: at ? one.share - releases[at - 1].share : null }))
    .filter(({ change }) => change === null || percent(Math.abs(change)) !== percent(0));
}

/** The table of shares by release, newest first, or null if there are none. */
export function releaseTable(response) {
  const releases = sharesByRelease(response).slice(-MOST_RELEASES).reverse();
  return releases.length ? table('Releases that changed this function\'s share', ['Release', 'Share', 'Change'], releases.map(({ version, since, share, change }) => (
    row(element('th', { scope: 'row', title: `Since ${dateTime(since)}` }, visible(version)), cell(percent(share)), cell(change === null ? '' : signed(change, (size) => `${(100 * size).toFixed(1)} points`))))))
    : null;
}

/**
 * The services and releases in a response of /api/v1/occurrences, most recent first. `link` returns the URL of an
 * entry.
 */
export function serviceTable({ occurrences }, link) {
  const latest = [...occurrences].sort((a, b) => b.until_ms - a.until_ms).slice(0, MOST_SERVICES);
  return table(latest.length ? 'Services that ran this function in the last year' : 'No compacted profiles contain this function yet', ['Service', 'Since', 'Until'], latest.map((one) => (
    row(named('row', element('a', { href: link(one) }, visible(Object.values(one.labels).join(' ')))), cell(dateTime(one.from_ms)), cell(dateTime(one.until_ms))))));
}
