// The page for the first profile: create a token, copy a snippet, see what is received. Polls recent pushes.
import { step } from '../controls/menu.js';
import { copyText } from '../lib/clipboard.js';
import { $, badge, element, setText } from '../lib/dom.js';
import { formatCount, quantity } from '../lib/format.js';
import { allowedScopes } from '../lib/identity.js';
import { failure, showNotices } from '../lib/notices.js';
import { Poller } from '../lib/poller.js';
import { getJson, sendJson } from '../lib/requests.js';
import { since } from '../lib/server_clock.js';
import { PageState } from '../lib/state.js';
import { address, tenant, withParameters } from '../lib/urls.js';
import { queryOf } from '../query/query_data.js';

const PERIOD_SECONDS = 2;
const MAX_ROWS = 8;
const REJECTED = ['rejected', 'failed'];
const tabs = [...document.querySelectorAll('[role=tab]')];
const nameOf = (tab) => tab.id.slice('tab-'.length);
const state = new PageState({ with: nameOf(tabs[0]) }, showTab);
/** @type {[PageElement, string][]} each snippet with its original text */
const codes = [...document.querySelectorAll('.snippet code')].map((code) => [code, code.textContent]);
const began = performance.now();
let token = '';
let waitingText = 'Waiting for data:';
let newCount = 0;
let openedAfterMs = null; // time of the newest profile when this page was opened

function showTab() {
  const wanted = tabs.find((tab) => nameOf(tab) === state.values.with) ?? tabs[0];
  for (const tab of tabs) {
    const isWanted = tab === wanted;
    tab.ariaSelected = String(isWanted);
    tab.tabIndex = isWanted ? 0 : -1;
    $(`panel-${nameOf(tab)}`).hidden = !isWanted;
  }
}

function choose(tab) {
  state.set({ with: nameOf(tab) }, { replace: true });
  showTab();
  tab.focus();
}

function fillIn() {
  for (const [code, text] of codes)
    code.textContent = text
      .replaceAll('@TOKEN@', token || 'YOUR_TOKEN')
      .replaceAll('@TENANT@', tenant() || 'YOUR_TENANT');
}

async function copy(button, text) {
  button.textContent = (await copyText(text)) ? 'Copied' : 'Copy failed';
  setTimeout(() => {
    button.textContent = 'Copy';
  }, 2000);
}

function offer(scopes) {
  $('demo').hidden = !scopes.has('push');
  const canCreate = scopes.has('admin');
  $('token-form')?.toggleAttribute('hidden', !canCreate);
  $('token-hint')?.toggleAttribute('hidden', canCreate);
}

/** Run the action of a clicked button, once. Its error stays visible until the next action succeeds. */
async function attempt({ currentTarget: button, detail: clicks }, what, work) {
  if (clicks > 1) return;
  let wrong = [];
  button.disabled = true;
  try {
    await work();
  } catch (error) {
    wrong = [failure(what, error)];
  }
  button.disabled = false;
  showNotices(wrong, $('outcome'));
}

/** Confirm before creating the first token of a new tenant: the name may be misspelt. */
async function isMeant() {
  const { tenant_is_new: isNew, similar_tenant: similar } = await getJson('/api/v1/tokens');
  return !isNew || window.confirm(`Tenant ${tenant()} is new.${similar ? ` Did you mean ${similar}?` : ''} Create it?`);
}

async function createToken() {
  if (!(await isMeant())) return;
  ({ token } = await sendJson('POST', '/api/v1/tokens', {
    parameters: { name: $('token-name').value.trim() || 'first agent', scopes: 'push' },
  }));
  $('token').textContent = token;
  $('token-result').hidden = false;
  $('token-form').hidden = true;
  fillIn();
}

async function sendDemo() {
  const body = $('demo-stacks').content.textContent.trim();
  await sendJson('POST', '/api/v1/upload', {
    parameters: { service_name: 'demo', sample_rate: 100 },
    body,
    headers: { 'Content-Type': 'text/plain' },
  });
  poller.now();
}

function show({ rows }) {
  const rejected = rows.filter((row) => REJECTED.includes(row.verdict) || row.verdict === 'empty');
  const stored = rows.filter((row) => row.samples > 0 && !REJECTED.includes(row.verdict));
  openedAfterMs ??= Math.max(0, ...rows.map((row) => row.last_ms));
  newCount = stored.filter((row) => row.last_ms > openedAfterMs).length;
  waitingText = newCount
    ? 'Data received'
    : stored.length
      ? 'Data received earlier. Waiting for more:'
      : rejected.length
        ? 'No data stored yet; some pushes were rejected. Waiting for data:'
        : 'Waiting for data:';
  $('check').classList.toggle('green', stored.length > 0);
  $('received').replaceChildren(
    ...stored.slice(0, MAX_ROWS).map(storedRow),
    ...rejected.slice(0, MAX_ROWS).map(rejectedRow),
  );
  const profile = stored.find((row) => !isMetrics(row));
  $('to-flame').hidden = !profile;
  if (profile)
    $('to-flame').href = withParameters(address('/explore'), {
      query: queryOf(profile.service_name || null),
      tenant: tenant(),
    });
  $('to-graph').hidden = !stored.some(isMetrics);
  $('to-graph').href = withParameters(address('/graph'), { tenant: tenant() });
}

const isMetrics = (row) => row.profile === 'metrics' && !row.service_name;

const line = (style, word, of, sender, ...more) =>
  element('li', { class: style }, badge(word), element('span', {}, of, element('b', {}, sender), more));

const storedRow = (row) =>
  line(
    'ok',
    'stored',
    ...(isMetrics(row)
      ? ['', 'metrics']
      : [`${row.profile || 'profile'} of `, row.service_name || '(no service name)']),
    `${row.raw_bytes ? `, ${quantity(row.raw_bytes, 'bytes')}` : ''}, ${formatCount(row.samples, 'sample')}, ${since(row.last_ms)}`,
  );

const rejectedRow = (row) =>
  line(
    'bad',
    row.verdict,
    `${formatCount(row.count, 'push', 'pushes')} from `,
    row.service_name || row.client || 'unknown client',
    `, ${since(row.last_ms)}: ${row.words.join(' ') || row.message}`,
    row.reason && element('code', { class: 'request-id' }, row.reason),
  );

function updateWaiting() {
  setText($('waiting-text'), waitingText);
  setText($('waiting-clock'), newCount ? '' : new Date(performance.now() - began).toISOString().slice(11, 19));
}

$('tabs').addEventListener('click', ({ target }) => {
  if (tabs.includes(target)) choose(target);
});
$('tabs').addEventListener('keydown', (event) => step(event, tabs, ['ArrowRight', 'ArrowLeft'], choose));
for (const button of document.querySelectorAll('.copy'))
  button.addEventListener('click', () => copy(button, button.previousElementSibling.textContent));
$('token-create')?.addEventListener('click', (event) => attempt(event, 'Could not create the token', createToken));
$('demo').addEventListener('click', (event) => attempt(event, 'Could not send the demo profile', sendDemo));
allowedScopes().then(offer, () => {});
showTab();
fillIn();
setInterval(updateWaiting, 1000);
const poller = new Poller({
  what: 'recent pushes',
  host: $('received'),
  seconds: PERIOD_SECONDS,
  request: (signal) => getJson('/api/v1/inbox', { parameters: { limit: 100 }, signal }),
  show: (response) => {
    show(response);
    updateWaiting();
  },
});
