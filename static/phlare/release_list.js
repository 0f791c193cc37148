// The releases below the timeline. Each has a link that compares it with the previous release.
import { tickText } from './time_ticks.js';
import { serviceOf } from './explore_data.js';
import { comparison, groupQuery, rangeOf } from './explore_query.js';
import { element } from './page.js';
import { parseSelector } from './selector.js';
import { dateTime } from './time_range.js';

const DAY_MS = 86_400_000;
const MINUTE_MS = 60_000;
const MOST_OWN = 4, MOST_OTHERS = 3; // the newest releases get a link

/**
 * Parameters of /api/v1/releases. If the query selects only a service, the releases of all services are requested, so
 * that the page can link to the others too. Long ranges are an exception, because that would be slow.
 */
export function releasesParameters(values, nowMs) {
  const range = rangeOf(values, nowMs);
  const isPlain = serviceOf(values.query) !== undefined && parseSelector(values.query).length < 2 && range.until - range.from <= DAY_MS;
  return { ...range, query: isPlain ? '{}' : values.query || '{}', profile_type: values.type };
}

/** Split releases into those of the current query and those of other services. */
export function divided(releases, query) {
  const service = serviceOf(query);
  const isOwn = (one) => typeof service !== 'string' || one.service_name === service;
  return [releases.filter(isOwn), releases.filter((one) => !isOwn(one))];
}

/** State of the diff page that compares a release with the previous release over the whole range. */
export function releaseComparison(values, nowMs, label, { service_name: service, value, before }) {
  const asked = serviceOf(values.query);
  const around = typeof asked === 'string' ? '{}' : values.query; // matchers that apply to all services
  const query = asked === service ? values.query : groupQuery({ query: around, group: 'service_name' }, service);
  const sides = [before, value].map((one) => groupQuery({ query, group: label }, one));
  return comparison({ ...values, sel: '' }, nowMs, ...sides);
}

/** Fill the list. @param {(release: object) => string} address returns the URL of a release's comparison @param {number} length of the range in ms */
export function showReleases(host, { releases, query, length, address }) {
  const [own, others] = divided(releases, query);
  const isOne = typeof serviceOf(query) === 'string';
  const line = (release, isNamed) => element('li', {},
    isNamed && `${release.service_name}: `,
    element('a', { href: address(release) }, `Compare ${release.value} with ${release.before}`),
    element('span', { class: 'dim', title: dateTime(release.first_seen_ms) }, ` since ${tickText(release.first_seen_ms, length > DAY_MS ? DAY_MS : MINUTE_MS)}`));
  const newest = (list, most) => list.slice(-most).reverse();
  host.replaceChildren(...newest(own, MOST_OWN).map((one) => line(one, !isOne)), ...newest(others, MOST_OTHERS).map((one) => line(one, true)));
  host.hidden = !host.childElementCount;
}
