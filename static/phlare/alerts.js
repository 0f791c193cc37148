// The alerts page: pending and firing alerts, their receivers, and the health of each rule.
import { AlertCards, graphAddress } from './alert_cards.js';
import { age } from './format.js';
import { $, act, cell, element, failure, getJson, refill, request, showNotices } from './page.js';
import { Poller } from './poller.js';
import { since } from './server_clock.js';
import { SilenceDialog } from './silence_dialog.js';
import { PageState } from './state.js';
import { dateTime } from './time_range.js';

const SOURCES = ['/api/v1/alerts/groups', '/prometheus/api/v1/rules?exclude_alerts=true', '/api/v1/receivers'];

const state = new PageState({ rule: '', silence: '' }); // links of the home page name a rule, and may ask to silence it
const dialog = new SilenceDialog((untilMs) => report(['ok', `Silenced until ${dateTime(untilMs)}.`]));
const cards = new AlertCards({ onsilence: openDialog, onexpire: expire, onexpand: () => showAlerts(poller.data[0]) });
let isFirstResponse = true;

function report(notice) {
  showNotices([notice], $('silence-outcome'));
  poller.now();
}

function openDialog(labels) {
  const [alerts, , { receivers }] = poller.data;
  dialog.open(labels, alerts, receivers);
}

async function expire({ id }) {
  try {
    await request(`/alertmanager/api/v2/silence/${encodeURIComponent(id)}`, { method: 'DELETE' });
    report(['ok', 'The silence has expired.']);
  } catch (error) { report(failure('Could not expire the silence', error)); }
}

function showAlerts({ groups, may_silence: maySilence }) {
  refill($('alerts'), ...groups.map((group) => cards.card(group, maySilence)));
}

/** Go to the rule in the URL, and open the dialog if the URL asks for it. */
function followLink({ groups, may_silence: maySilence }) {
  const { rule, silence } = state.values, group = groups.find(({ id }) => id === rule);
  state.set({ silence: '' }, { replace: true }); // a reload must not open the dialog again
  if (!rule) return;
  if (!group) { showNotices([['info', 'The linked rule has no active alerts now.']], $('silence-outcome')); return; }
  $(`rule-${rule}`).scrollIntoView({ block: 'nearest' });
  if (silence && maySilence) openDialog(group.labels);
}

/** Fill a table. Each row consists of its state and the content of the other cells. */
function fill(name, rows) {
  $(name).hidden = !rows.length;
  refill($(name).tBodies[0], ...rows.map(([state, ...cells]) => element('tr', {},
    [element('span', { class: `badge alert-${state}` }, state), ...cells].map((one) => cell(one)))));
}

/** The API reports the year 1 for a rule that has not been evaluated. */
const evaluatedText = (time) => (Date.parse(time) > 0 ? since(Date.parse(time)) : 'not yet');

/**
 * Report a lag only if a group has missed a whole interval; a shorter delay is just the wait for a worker's next poll.
 */
function lagText(groups) {
  const evaluated = groups.filter((group) => group.lag !== null);
  const late = evaluated.filter((group) => group.lag > Math.max(group.interval, 30)).sort((a, b) => b.lag - a.lag);
  if (!late.length) return evaluated.length ? 'all evaluated on schedule' : '';
  return `evaluation is late in ${late.length} of ${groups.length} groups: ${late[0].file}/${late[0].name} by ${age(late[0].lag)}`;
}

function show([alerts, { data: { groups } }, { receivers, is_known: isKnown, may_test: mayTest }]) {
  fill('receivers', receivers.map(({ state, name, address: where, told_at: notifiedAt, message }) => [
    state, element('span', {}, name, element('small', {}, where)), message, notifiedAt && since(notifiedAt),
    mayTest && element('button', {
      'aria-label': `Test ${name}`, onclick: () => act(`Testing ${name}`, 'POST', `/api/v1/receivers/${name}/test`).then(() => poller.now()),
    }, 'Test'),
  ]));
  $('nobody').hidden = receivers.length || !isKnown;
  const rules = groups.flatMap((group) => group.rules);
  showAlerts(alerts);
  fill('rules', rules.map((rule) => [
    rule.lastError ? 'error' : rule.state ?? 'recording', element('a', { href: graphAddress(rule.query) }, rule.name),
    rule.lastError || element('code', {}, rule.query), evaluatedText(rule.lastEvaluation),
  ]));
  $('lag').textContent = lagText(groups);
  $('quiet').hidden = alerts.groups.length || !rules.length;
  $('none').hidden = rules.length;
  $('to-graph').href = graphAddress('');
  if (isFirstResponse) followLink(alerts);
  isFirstResponse = false;
}

const poller = new Poller({
  what: 'the alerts', host: $('rules'), seconds: 15, show,
  request: (signal) => Promise.all(SOURCES.map((path) => getJson(path, { signal }))),
});
