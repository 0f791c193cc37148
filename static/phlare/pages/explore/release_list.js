// The releases below the timeline. Each has a link that compares it with the previous release.
import { comparison, groupQuery, rangeOf, selectionOf } from './explore_query.js';
import { tickText } from '../../charts/time_ticks.js';
import { element } from '../../lib/dom.js';
import { dateTime } from '../../lib/time_range.js';
import { serviceOf } from '../../query/query_data.js';

const DAY_MS = 86_400_000;
const MINUTE_MS = 60_000;
const MAX_LINKS = 4; // the newest releases get a link

/** Parameters of /api/v1/releases. */
export const releasesParameters = (values, nowMs) => ({ ...rangeOf(values, nowMs), ...selectionOf(values) });

/** State of the diff page that compares a release with the previous release over the whole range. */
export function releaseComparison(values, nowMs, label, { service_name: service, value, before }) {
  const query =
    serviceOf(values.query) === service
      ? values.query
      : groupQuery({ query: values.query, group: 'service_name' }, service);
  const sides = [before, value].map((release) => groupQuery({ query, group: label }, release));
  return comparison({ ...values, sel: '' }, nowMs, ...sides);
}

/**
 * Fill the list.
 * @param {HTMLElement} host
 * @param {{releases: any[], query: string, length: number, address: (release: any) => string}} shown `length` is that
 *   of the time range in ms; `address` returns the URL of a release's comparison
 */
export function showReleases(host, { releases, query, length, address }) {
  const isOne = typeof serviceOf(query) === 'string';
  const line = (release) =>
    element(
      'li',
      {},
      !isOne && `${release.service_name}: `,
      element('a', { href: address(release) }, `Compare ${release.value} with ${release.before}`),
      element(
        'span',
        { class: 'dim', title: dateTime(release.first_seen_ms) },
        ` since ${tickText(release.first_seen_ms, length > DAY_MS ? DAY_MS : MINUTE_MS)}`,
      ),
    );
  host.replaceChildren(...releases.slice(-MAX_LINKS).reverse().map(line));
  host.hidden = !host.childElementCount;
}
