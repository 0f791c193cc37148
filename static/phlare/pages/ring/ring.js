// The ring page, refreshed every two seconds while it is visible.
import { mayAct, showShutDown } from './ring_actions.js';
import { Member } from './ring_cards.js';
import { Donut, describeRing } from './ring_donut.js';
import { turnOf } from './ring_geometry.js';
import { Lookup } from './ring_lookup.js';
import { showPushes } from './ring_outcomes.js';
import { QueueHistory } from './ring_queues.js';
import { $, cell, element, setText } from '../../lib/dom.js';
import { age, formatCount, percent, quantity, rate } from '../../lib/format.js';
import { Poller, showFigures } from '../../lib/poller.js';
import { getJson } from '../../lib/requests.js';
import { PageState } from '../../lib/state.js';
import { dateTime } from '../../lib/time_range.js';
import { healthNotices, showHealth } from '../../shell/health.js';

const PERIOD_SECONDS = 2;
const LATE_SECONDS = 6; // without a response, after which the age of heartbeats stops growing
const AUDIT_SECONDS = 30;
const HISTORY_LINES = 50;
const AUDIT_LINES = 500;
const DEFAULTS = { view: 'cards', group: '', tokens: '', shard: '', series: '' };

let linkedId = location.hash.slice(1); // the admin links to the card of an ingester
const queues = new QueueHistory();
const donut = new Donut($('donut'), (text) => setText($('pointed'), text));
const state = new PageState(DEFAULTS, () => {
  lookup.restore();
  layOut();
});
let ring = null; // the last response
let tokensRevision = null; // of the tokens that are drawn
let historyRevision = null; // of the changes that are listed
let lastActions = new Map(); // the latest action on each ingester
let auditedAt = -Infinity;
let parts = new Map(); // id -> Member
let laidOut = '';
const lookup = new Lookup(state, () => show());

/** A heartbeat alone does not make an ingester healthy. */
const healthyCount = (instances) =>
  instances.filter((instance) => instance.healthy && instance.condition !== 'stalled').length;

/** Data for cards and rows. While no updates arrive, heartbeats do not age. */
function scene() {
  return {
    now: ring.now,
    passedSeconds: poller.isStuck ? 0 : Math.min(poller.ageSeconds, LATE_SECONDS),
    timeoutSeconds: ring.heartbeat_timeout_seconds,
    highlighted: lookup.highlighted,
    isOneSeries: Boolean(lookup.owners),
    queues,
    lastActions,
    pushes: ring.pushes,
  };
}

/**
 * Add the ingesters without a ring entry, which queries may need. They come last, because tokens refer to positions.
 */
function withAbsent({ instances, absent = [], zones, ...rest }) {
  const unknown = {
    shown_state: 'ABSENT',
    isAbsent: true,
    tokens: 0,
    ownership: 0,
    queue_depth: null,
    oldest_message_seconds: null,
    status: {},
  };
  return {
    ...rest,
    instances: [...instances, ...absent.map((instance) => ({ ...instance, ...unknown }))],
    zones: [...new Set([...zones, ...absent.map((instance) => instance.zone)])].sort(),
  };
}

async function receiveRing(response, signal) {
  ring = withAbsent(response);
  showHealth(ring.verdict);
  if (!ring.stale_seconds) queues.note(ring.instances);
  show();
  await followChanges(signal);
}

/** Load what changes rarely: tokens and history by revision, and the audit log periodically. */
async function followChanges(signal) {
  await lookup.refresh(ring);
  const { revision } = ring;
  if (revision !== tokensRevision) {
    const whole = await getJson('/api/v1/ring', { parameters: { tokens: 'true' }, signal });
    donut.setTokens(whole.instances.map((instance) => instance.token_list));
    tokensRevision = whole.revision;
    showTokens(whole);
    show();
  }
  if (revision !== historyRevision && !ring.stale_seconds) {
    showHistory(await getJson('/api/v1/ring/history', { parameters: { limit: HISTORY_LINES }, signal }));
    historyRevision = revision;
  }
  if (mayAct() && performance.now() - auditedAt > AUDIT_SECONDS * 1000) await readAudit(signal);
}

async function readAudit(signal) {
  auditedAt = performance.now();
  const { entries } = await getJson('/api/v1/ring/audit', { parameters: { limit: AUDIT_LINES }, signal });
  lastActions = new Map(entries.reverse().map((line) => [line.instance, line]));
  show();
}

function show() {
  if (!ring) return;
  $('ring').hidden = false;
  setText($('revision'), ring.revision);
  showShutDown(ring.shut_down);
  showSums();
  showPushes(ring.pushes ?? []);
  layOut();
  donut.show(ring, lookup.highlighted);
  $('needle').hidden = lookup.needle === null;
  $('needle').style.rotate = `${turnOf(lookup.needle)}turn`;
  setText($('healthy'), `${healthyCount(ring.instances)} / ${ring.instances.length}`);
  setText(
    $('replication'),
    `replication ${ring.replication_factor}${ring.zone_awareness_enabled ? ` · ${formatCount(ring.zones.length, 'zone')}` : ''}`,
  );
  setText($('donut-description'), describeRing(ring, healthyCount(ring.instances)));
}

function showSums() {
  const sum = (pick) => ring.instances.reduce((total, instance) => total + (pick(instance) || 0), 0);
  const isLive =
    !ring.stale_seconds && (!ring.instances.length || ring.instances.some((instance) => instance.queue_depth !== null));
  const live = (text) => (isLive ? text : 'unknown');
  const oldest = Math.max(...ring.instances.map((instance) => instance.oldest_message_seconds ?? -1));
  const wrong = (isWrong) => (isWrong ? 'wrong' : '');
  showFigures([
    [
      'Healthy ingesters',
      `${healthyCount(ring.instances)} / ${ring.instances.length}`,
      '',
      wrong(healthyCount(ring.instances) < ring.instances.length),
    ],
    [
      'Replication factor',
      String(ring.replication_factor),
      ring.zone_awareness_enabled ? `in ${formatCount(ring.zones.length, 'zone')}` : '',
    ],
    ['Writable series', percent(Math.floor(ring.writable_share * 1000) / 1000), '', wrong(ring.writable_share < 1)],
    [
      'Ingest rate',
      live(rate(sum((instance) => instance.status.stored_profiles_per_second))),
      isLive ? 'profiles, all replicas' : '',
    ],
    [
      'Queued pushes',
      live(quantity(sum((instance) => instance.queue_depth))),
      oldest >= 0 ? `oldest ${age(oldest)}` : '',
    ],
    [
      'Head size',
      live(
        quantity(
          sum((instance) => instance.status.head_bytes),
          'bytes',
        ),
      ),
      isLive ? `${quantity(sum((instance) => instance.status.head_series))} series, all replicas` : '',
    ],
    [
      'WAL size',
      live(
        quantity(
          sum((instance) => instance.status.wal_bytes),
          'bytes',
        ),
      ),
    ],
    ['Ownership spread', `±${percent(ring.ownership_spread)}`],
  ]);
}

/** Lay out cards or rows, optionally by zone. Rebuilt only when the members or the view change. */
function layOut() {
  if (!ring) return;
  const { view, group } = state.values;
  const key = JSON.stringify([view, group, ring.instances.map((instance) => [instance.id, instance.zone])]);
  if (key !== laidOut) {
    laidOut = key;
    const kind = view === 'table' ? 'row' : 'card';
    parts = new Map(
      ring.instances.map(({ id }) => [id, parts.get(id)?.kind === kind ? parts.get(id) : new Member(id, kind)]),
    );
    $('members').replaceChildren(
      ...(ring.instances.length ? groupsOf(group) : [$('no-members').content.cloneNode(true)]),
    );
    for (const button of $('views').querySelectorAll('button'))
      button.ariaPressed = String(button.dataset.view === view);
    $('by-zone').ariaPressed = String(group === 'zone');
  }
  $('tokens-panel').hidden = !state.values.tokens;
  $('show-tokens').ariaPressed = String(Boolean(state.values.tokens));
  const now = scene();
  for (const instance of ring.instances) parts.get(instance.id).update(instance, now);
  for (const [zone, node] of zoneCounts()) setText(node, zone);
  const linked = parts.get(linkedId)?.node;
  linked?.scrollIntoView({ block: 'center' });
  linked?.querySelector('button:enabled:not([hidden])')?.focus();
  linkedId = '';
}

function groupsOf(group) {
  if (group !== 'zone') return [memberList(ring.instances)];
  return ring.zones.map((zone) =>
    element(
      'section',
      { class: 'zone', 'data-zone': zone, 'aria-label': zone || 'no zone' },
      element('h2', {}, zone || 'no zone', ' ', element('small')),
      memberList(ring.instances.filter((instance) => instance.zone === zone)),
    ),
  );
}

function memberList(instances) {
  const nodes = instances.map(({ id }) => parts.get(id).node);
  if (state.values.view !== 'table') return element('div', { class: 'cards' }, nodes);
  const table = $('table').content.cloneNode(true);
  table.querySelector('tbody').append(...nodes);
  return table;
}

function* zoneCounts() {
  for (const section of $('members').querySelectorAll('.zone')) {
    const members = ring.instances.filter((instance) => instance.zone === section.dataset.zone);
    yield [`${healthyCount(members)} of ${members.length} healthy`, section.querySelector('small')];
  }
}

function showTokens(whole) {
  $('tokens').replaceChildren(
    ...whole.instances.map((instance) =>
      element(
        'details',
        { open: whole.instances.length < 5 && instance.tokens < 200 },
        element('summary', {}, `${instance.id}: ${formatCount(instance.tokens, 'token')}`),
        element('p', { class: 'token-list' }, instance.token_list.join(' ')),
      ),
    ),
  );
}

function showHistory({ changes }) {
  const change = (entry) =>
    entry.before === entry.after ? entry.after : `${entry.before || 'absent'} → ${entry.after || 'absent'}`;
  if (!changes.length)
    $('history').tBodies[0].replaceChildren(
      element('tr', {}, element('td', { colspan: '4', class: 'dim' }, 'No changes yet.')),
    );
  else
    $('history').tBodies[0].replaceChildren(
      ...changes.map((entry) =>
        element(
          'tr',
          {},
          cell(element('time', { datetime: new Date(entry.at_ms).toISOString() }, dateTime(entry.at_ms))),
          cell(entry.instance_id),
          element(
            'td',
            { class: entry.after },
            element('span', { class: 'dot', 'aria-hidden': 'true' }),
            change(entry),
          ),
          cell(entry.reason),
        ),
      ),
    );
}

/** Update the ages every second. */
function tick() {
  const now = scene();
  for (const instance of ring.instances) parts.get(instance.id)?.tick(instance, now);
}

$('views').addEventListener('click', (event) => {
  const { view } = event.target.dataset;
  if (view) {
    state.set({ view });
    layOut();
  }
});
$('by-zone').addEventListener('click', () => {
  state.set({ group: state.values.group ? '' : 'zone' });
  layOut();
});
$('show-tokens').addEventListener('click', () => {
  state.set({ tokens: state.values.tokens ? '' : 'true' });
  layOut();
});
document.addEventListener('ringacted', () => {
  auditedAt = -Infinity;
  poller.now();
});
const poller = new Poller({
  what: 'the ring',
  host: $('waiting'),
  seconds: PERIOD_SECONDS,
  request: (signal) => getJson('/api/v1/ring', { signal }),
  show: receiveRing,
  notices: ({ verdict, notices }) => [
    ...(verdict.causes.length ? healthNotices(verdict) : []),
    ...notices.map((text) => ['info', text]),
  ],
  tick,
});
