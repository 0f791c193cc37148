// The limits page: limits of a tenant with their current usage, and its pushes of the last day by status.
import { $, badge, cell, element, headCell, numberCell, refill } from '../lib/dom.js';
import { capitalise, percent, quantity } from '../lib/format.js';
import { Poller, poll, showFigures } from '../lib/poller.js';
import { getJson, getPartial } from '../lib/requests.js';
import { dateTime } from '../lib/time_range.js';

const PERIOD_SECONDS = 10;
const LABELS_PERIOD_SECONDS = 300; // counting values reads all sample labels of the last hour
const HOUR_MS = 3_600_000;
const HOURS = 25;
const MIN_MS = 60_000; // minimum duration assumed for an hour that has just begun
const SERIES = 'max_global_series_per_tenant';
const LISTED_SHARE = 0.5; // of the series limit, from which the largest services are listed
const RATE = 'ingestion_rate_bytes_per_second';

/** The time that the counts cover. It is shorter than a day after a restart of Redis, which loses them. */
const periodOf = ({ now_ms: now, since_ms: since }) =>
  now - since >= (HOURS - 1) * HOUR_MS ? 'in the last 24 h' : `since ${dateTime(since)}`;

function show([limits, hours]) {
  const period = periodOf(hours);
  for (const node of document.querySelectorAll('[data-period]')) node.textContent = period;
  showLimits(
    withRate(limits, hours, period),
    Object.groupBy(hours.counts, (entry) => entry.limit),
    period,
  );
  showServices(limits);
  showHours(hours, period);
}

/**
 * The limits, with the rate of the last day's busiest hour as usage: pushes come in bursts, so the current rate is not
 * representative.
 */
function withRate({ tenant, limits }, { now_ms: now, since_ms: since, counts }, period) {
  const countedMs = (hour) => Math.max(MIN_MS, Math.min(now, hour + HOUR_MS) - Math.max(since, hour));
  const rates = Object.entries(Object.groupBy(counts, (entry) => entry.hour_ms)).map(
    ([hour, of]) => (1000 * sum(of, 'raw_bytes')) / countedMs(Number(hour)),
  );
  return {
    tenant,
    limits: limits.map((row) =>
      row.name === RATE && rates.length
        ? { ...row, used: Math.max(...rates), when: `per second in the busiest hour ${period}` }
        : row,
    ),
  };
}

const isGood = ({ verdict }) => verdict === 'accepted';
const isStored = (entry) => isGood(entry) || entry.verdict === 'clipped';
const isBad = (entry) => !isGood(entry);
const sum = (counts, name = 'count') => counts.reduce((total, entry) => total + entry[name], 0);
const amount = (value, unit) => (typeof value === 'number' ? quantity(value, unit) : value);
/** The used fraction of a limit; null if there is no limit or the usage is unknown. */
const shareOf = ({ used, in_force: most }) =>
  used !== null && typeof most === 'number' && most > 0 ? used / most : null;
const level = (share) => (share >= 1 ? 'level-full' : share >= 0.8 ? 'level-high' : 'level-fine');
const titleOf = (name) => capitalise(name.replace(/(_per)?_tenant/, '').replaceAll('_', ' '));

/** A limit counts as reached if it is used up, or if it caused `rejections`, which are hourly counts by limit name. */
function showLimits({ tenant, limits: all }, rejections, period) {
  const limits = all.map((row) => ({ ...row, rejected: sum(rejections[row.name] ?? []), period }));
  const used = limits.filter((row) => shareOf(row) !== null);
  const full = limits.filter((row) => row.rejected || shareOf(row) >= 1).length;
  showFigures([
    ...($('tenant') ? [['Tenant', tenant]] : []),
    ...used.map((row) => [
      titleOf(row.name),
      amount(row.used, row.unit),
      ` of ${amount(row.in_force, row.unit)}`,
      level(shareOf(row)),
    ]),
    ['Overrides', `${limits.filter((row) => row.own !== null).length}`],
    ['Limits reached', `${full}`, ` ${period}`, full ? 'level-full' : ''],
  ]);
  // Only for users who may change limits.
  const form = $('limits').dataset.change?.replace('TENANT', encodeURIComponent(tenant));
  refill(
    $('limits'),
    ...Object.entries(Object.groupBy(limits, (row) => row.group)).map(([group, rows]) => panel(group, rows, form)),
  );
}

function showServices({ limits, largest_services: services = [] }) {
  $('largest').hidden = !services.length || !limits.some((row) => row.name === SERIES && shareOf(row) >= LISTED_SHARE);
  $('largest-services').tBodies[0].replaceChildren(
    ...services.map((row) =>
      element(
        'tr',
        {},
        headCell(row.service_name),
        cell(row.label ? element('code', {}, row.label) : '—'),
        numberCell(row.series.toLocaleString('en')),
      ),
    ),
  );
}

function panel(group, rows, form) {
  const node = $('group').content.cloneNode(true);
  node.querySelector('h2').textContent = node.querySelector('.scrolls').ariaLabel = group;
  node.querySelector('tbody').append(...rows.map((row) => line(row, form)));
  return node;
}

function line(row, form) {
  const change =
    form && element('a', { href: `${form}#id_${row.name}`, 'aria-label': `Change ${titleOf(row.name)}` }, 'Change');
  return element(
    'tr',
    {},
    headCell(element('span', {}, titleOf(row.name)), element('small', { class: 'dim' }, row.meaning)),
    element('td', { class: 'value' }, row.shown || '—', ' ', change),
    element(
      'td',
      { class: 'from' },
      row.own === null
        ? element('span', { class: 'dim' }, 'default')
        : element('span', { class: 'badge own' }, 'override'),
    ),
    element(
      'td',
      { class: 'used' },
      shareOf(row) === null ? amount(row.used, row.unit) : meter(row, shareOf(row)),
      row.rejected > 0 && element('div', { class: 'level-full' }, `${quantity(row.rejected)} rejected ${row.period}`),
    ),
  );
}

function meter(row, share) {
  return element(
    'span',
    { class: `use ${level(share)}` },
    element('meter', {
      min: 0,
      max: 1,
      value: Math.min(1, share),
      low: 0.7,
      high: 0.9,
      optimum: 0,
      'aria-label': `${titleOf(row.name)}: ${percent(share)} used`,
    }),
    `${amount(row.used, row.unit)} ${row.when ?? 'now'} (${percent(share)})`,
  );
}

function showHours({ now_ms: now, since_ms: since, counts }, period) {
  const last = Math.floor(now / HOUR_MS) * HOUR_MS;
  const byHour = Object.groupBy(counts, (entry) => entry.hour_ms);
  const bars = Array.from({ length: HOURS }, (_, index) => {
    const hour = last - (HOURS - 1 - index) * HOUR_MS;
    const of = byHour[hour] ?? [];
    return { hour, bytes: sum(of, 'raw_bytes'), good: sum(of.filter(isGood)), bad: sum(of.filter(isBad)) };
  });
  const most = Math.max(1, ...bars.map((bar) => bar.good + bar.bad));
  const part = (style, count) => element('span', { class: style, style: `height:${(100 * count) / most}%` });
  $('hours').replaceChildren(
    ...bars.map(({ hour, bytes, good, bad }) =>
      element(
        'span',
        {
          class: 'hour',
          title:
            hour + HOUR_MS <= since
              ? `${dateTime(hour)}: not counted`
              : `${dateTime(hour)}: ${good.toLocaleString()} without and ${bad.toLocaleString()} with problems, ${quantity(bytes, 'bytes')}`,
        },
        part('bad', bad),
        part('good', good),
      ),
    ),
  );
  $('hours-from').textContent = dateTime(bars[0].hour);
  $('hours-peak').textContent = counts.length ? `peak: ${quantity(most)} per hour` : '';
  const bad = counts.filter(isBad);
  const stored = sum(counts.filter(isStored));
  $('received-total').textContent =
    `${period}: ${stored.toLocaleString('en')} stored, ${(sum(counts) - stored).toLocaleString('en')} not stored; ${quantity(sum(bars, 'bytes'), 'bytes')} uncompressed`;
  showCauses(Object.values(Object.groupBy(bad, (entry) => `${entry.verdict}/${entry.reason}`)), last);
}

/** Rejections by cause, sorted by number of profiles; `last` is the start of the current hour. */
function showCauses(causes, last) {
  $('no-rejections').hidden = causes.length > 0;
  $('rejections').hidden = !causes.length;
  $('rejections').tBodies[0].replaceChildren(
    ...causes
      .sort((cause, other) => sum(other) - sum(cause))
      .map((counts) => {
        const [{ verdict, reason }] = counts;
        return element(
          'tr',
          { class: `status-${verdict}` },
          cell(badge(verdict)),
          headCell(
            reason ? [titleOf(reason), ' ', element('code', { class: 'dim' }, reason)] : 'Some data was dropped',
          ),
          numberCell(sum(counts.filter((entry) => entry.hour_ms === last))),
          numberCell(sum(counts)),
        );
      }),
  );
}

/** Name the sample labels with many values. Failures are ignored, because the limits are useful without ingesters. */
async function showCardinalities() {
  const { labels, advice } = await getPartial('/api/v1/limits/labels').catch(() => ({ labels: [], advice: '' }));
  $('many-values').hidden = !labels.length;
  $('many-values-advice').textContent = advice;
  $('cardinalities').tBodies[0].replaceChildren(
    ...labels.map((row) =>
      element(
        'tr',
        {},
        headCell(element('code', {}, row.label)),
        cell(row.service_name),
        cell(row.senders.join(', ') || 'unknown'),
        element('td', { class: 'number' }, `at least ${row.min_values.toLocaleString('en')}`),
      ),
    ),
  );
}

poll(showCardinalities, LABELS_PERIOD_SECONDS);
new Poller({
  what: 'the limits',
  host: $('limits'),
  seconds: PERIOD_SECONDS,
  request: (signal) => Promise.all(['/api/v1/limits', '/api/v1/inbox/hours'].map((path) => getJson(path, { signal }))),
  show,
});
