// The inbox page: recent pushes and their status.
import { $, badge, cell, element, numberCell, refill, terms } from '../lib/dom.js';
import { age, capitalise, formatCount, quantity } from '../lib/format.js';
import { Poller, showFigures } from '../lib/poller.js';
import { getJson } from '../lib/requests.js';
import { since } from '../lib/server_clock.js';
import { PageState } from '../lib/state.js';
import { dateTime } from '../lib/time_range.js';

const PERIOD_SECONDS = 5;
/** Display names of the API's statuses. */
const STATUSES = {
  accepted: 'accepted',
  clipped: 'partially stored',
  empty: 'empty',
  rejected: 'rejected',
  failed: 'failed',
  suspicious: 'suspicious',
};
const form = $('filter');
const state = new PageState({ show: '', service_name: '' }, () => {
  fill();
  poller.now();
});

function fill() {
  for (const name of ['show', 'service_name']) form[name].value = state.values[name];
}

function request(signal) {
  const { show, service_name } = state.values;
  return getJson('/api/v1/inbox', {
    parameters: { service_name, limit: 200, ...(show === 'trouble' ? { trouble: 'true' } : { verdict: show }) },
    signal,
  });
}

function show({ rows, enabled, cursor }) {
  const template = !enabled
    ? 'no-inbox'
    : (state.values.show || state.values.service_name) && cursor
      ? 'no-matches'
      : 'no-pushes';
  $('empty').replaceChildren(...(rows.length ? [] : [$(template).content.cloneNode(true)]));
  $('rows-panel').hidden = !rows.length;
  const open = new Set([...$('inbox').querySelectorAll('details[open]')].map((details) => details.dataset.key));
  refill($('inbox').tBodies[0], ...rows.map((row) => inboxRow(row, open)));
  const counts = Object.entries(STATUSES).map(([status, text]) => [
    text,
    rows.filter((row) => row.verdict === status).reduce((sum, row) => sum + row.count, 0),
  ]);
  showFigures(counts.filter(([, count]) => count).map(([text, count]) => [capitalise(text), quantity(count)]));
}

function inboxRow(row, open) {
  const status = row.verdict === 'accepted' && row.suspects.length ? 'suspicious' : row.verdict;
  const key = [row.first_ms, row.verdict, row.reason, ...row.suspects, JSON.stringify(row.labels)].join();
  const facts = [
    ['Reason', [row.reason, ...row.suspects].filter(Boolean).join(', ')],
    ['Limit', row.limit],
    [
      'Dropped',
      Object.entries(row.dropped)
        .map(([name, count]) => `${name.replaceAll('_', ' ')}: ${count.toLocaleString()}`)
        .join(', '),
    ],
    [
      'Stored',
      row.samples ? `${formatCount(row.samples, 'sample')} in ${formatCount(row.series, 'series', 'series')}` : '',
    ],
    ['Endpoint', row.door],
    ['User agent', row.user_agent],
    ['Language', row.language],
    ['Profile', row.profile],
    [
      'Labels',
      Object.entries(row.labels)
        .map(([name, value]) => `${name}=${value}`)
        .join(' '),
    ],
    ['First seen', dateTime(row.first_ms)],
    ['Last seen', dateTime(row.last_ms)],
    [
      'Profile time',
      row.skew_ms === null
        ? ''
        : `${age(Math.abs(row.skew_ms) / 1000)} ${row.skew_ms < 0 ? 'after' : 'before'} it was received`,
    ],
  ].filter(([, value]) => value);
  const details = row.words.length ? row.words : ['Stored completely.'];
  return element(
    'tr',
    { class: `status-${status}` },
    cell(since(row.last_ms)),
    cell(badge(STATUSES[status])),
    cell(
      ...details.map((text) => element('p', {}, text)),
      element(
        'details',
        { 'data-key': key, open: open.has(key) },
        element('summary', {}, 'More'),
        element('dl', {}, terms(facts)),
      ),
    ),
    cell(
      element('b', {}, row.service_name || '(no service name)'),
      row.profile ? ` · ${row.profile}` : '',
      element('br'),
      [row.client || 'unknown client', row.version].filter(Boolean).join(' '),
    ),
    numberCell(row.raw_bytes || row.body_bytes ? quantity(row.raw_bytes || row.body_bytes, 'bytes') : ''),
    element(
      'td',
      { class: 'number', 'data-unit': row.count === 1 ? ' profile' : ' profiles' },
      row.count.toLocaleString(),
    ),
  );
}

/** List the latest binaries that cannot be symbolized; `phlare debuginfo list` shows all of them. */
async function showNameless() {
  const { binaries } = await getJson('/api/v1/binaries');
  const rows = binaries.filter(({ state }) => state === 'wanted' || state === 'missing').slice(0, 20);
  $('nameless').hidden = !rows.length;
  $('nameless')
    .querySelector('tbody')
    .replaceChildren(
      ...rows.map((binary) => element('tr', {}, cell(binary.name), cell(element('code', {}, binary.build_id)))),
    );
}

/** Text and `<code>` elements of a message that marks code with backticks. */
const withCode = (text) => text.split('`').map((part, at) => (at % 2 ? element('code', {}, part) : part));

/** List possible data problems of accepted pushes. Only known faults are expanded; the others may be harmless. */
async function showFindings() {
  const { findings } = await getJson('/api/v1/inbox/findings');
  $('findings').hidden = !findings.length;
  $('findings').lastElementChild.replaceChildren(
    ...findings.map(({ topic, title, advice, services }) =>
      element(
        'details',
        { open: topic === 'fault' },
        element('summary', {}, `${title} (${services.length})`),
        element('p', {}, ...withCode(advice)),
        element('ul', {}, ...services.map((service) => element('li', {}, `${service.service_name}: ${service.text}`))),
      ),
    ),
  );
}

function filter() {
  state.set({ show: form.elements.show.value, service_name: form.elements.service_name.value.trim() });
  poller.now();
}

form.addEventListener('submit', (event) => {
  event.preventDefault();
  filter();
});
form.addEventListener('change', filter);
fill();
const poller = new Poller({
  what: 'recent pushes',
  host: $('empty'),
  seconds: PERIOD_SECONDS,
  request,
  show,
  isPaused: () => !form.elements.live.checked,
});
showNameless().catch(() => {}); // the list of pushes reports the error
showFindings().catch(() => {});
