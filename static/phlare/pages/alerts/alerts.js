// The alerts page: pending and firing alerts, their rules and their receivers.
import { AlertCards, actions, graphAddress } from './alert_cards.js';
import { openAlertForm, openGroupEditor, rulesPath } from './alert_form.js';
import { HANDLER_LABELS, describe, presetOf } from './alert_presets.js';
import { receiverUrl, resetReceiverForm } from './receiver_form.js';
import { openSilenceDialog } from './silence_dialog.js';
import { confirmDeletion, openForm, postJson } from '../../controls/form_dialog.js';
import { $, cell, element, refill } from '../../lib/dom.js';
import { age } from '../../lib/format.js';
import { act, failure, showNotices } from '../../lib/notices.js';
import { Poller } from '../../lib/poller.js';
import { getJson, request } from '../../lib/requests.js';
import { since } from '../../lib/server_clock.js';
import { PageState } from '../../lib/state.js';
import { dateTime } from '../../lib/time_range.js';

const SOURCES = ['/api/v1/alerts/groups', '/prometheus/api/v1/rules?exclude_alerts=true', '/api/v1/receivers'];

// Links name a rule and may ask to silence it, or they ask for the form of a new alert.
const ACTIONS = Object.fromEntries(['silence', 'new', 'service', ...HANDLER_LABELS].map((name) => [name, '']));
const state = new PageState({ rule: '', ...ACTIONS });
const cards = new AlertCards({ onsilence: openDialog, onexpire: expire, onexpand: () => showAlerts(poller.data[0]) });
let isFirstResponse = true;

function report(notice) {
  showNotices([notice], $('silence-outcome'));
  poller.now();
}

function openDialog(labels) {
  const [alerts, , { receivers }] = poller.data;
  openSilenceDialog(labels, alerts, receivers, (silence) =>
    report(['ok', `Silenced until ${dateTime(silence.until_ms)}.`]),
  );
}

async function expire({ id }) {
  try {
    await request(`/api/v1/silences/${encodeURIComponent(id)}`, { method: 'DELETE' });
    report(['ok', 'The silence has expired.']);
  } catch (error) {
    report(failure('Could not expire the silence', error));
  }
}

function showAlerts({ groups, silences, may_silence: maySilence }) {
  const shown = new Set(groups.flatMap((group) => group.alerts.map((alert) => alert.silence?.id)));
  const others = silences.filter(({ id }) => !shown.has(id));
  refill($('alerts'), ...groups.map((group) => cards.card(group, maySilence)));
  refill(
    $('silences'),
    ...others.map((silence) =>
      element('div', {}, element('code', {}, silence.selector), cards.silenceNote(silence, maySilence)),
    ),
  );
  $('silences').parentElement.hidden = !others.length;
}

function reportSaved() {
  const { receivers, may_add: mayAdd } = poller.data[2];
  report(
    getsAlerts(receivers)
      ? ['ok', 'Saved.']
      : [
          'info',
          'Saved. Without a receiver, alerts appear only here and on the home page.',
          mayAdd && element('button', { onclick: addReceiver }, 'Add a receiver'),
        ],
  );
}

/** Go to the rule in the URL, and open the dialog that the URL asks for. */
function followLink({ groups, may_silence: maySilence }) {
  const { rule, silence, new: measure, service, ...handler } = state.values,
    group = groups.find(({ id }) => id === rule);
  state.set(ACTIONS, { replace: true }); // a reload must not open the dialog again
  if (silence === 'incidents' && maySilence) openDialog({ alertname: 'Incident', service_name: service });
  else if (measure === 'receiver' && poller.data[2].may_add) addReceiver();
  else if (measure === 'receiver')
    showNotices(
      [['info', 'You cannot add a receiver. The operator can set PHLARE_ALERT_WEBHOOK and PHLARE_NOTIFY_INCIDENTS.']],
      $('silence-outcome'),
    );
  else if (measure && maySilence) openAlertForm({ measure, scope: { service_name: service, ...handler } }, reportSaved);
  else if (measure) showNotices([['info', 'Creating an alert requires the admin role.']], $('silence-outcome'));
  if (!rule) return;
  if (!group) {
    showNotices([['info', 'The linked rule has no active alerts now.']], $('silence-outcome'));
    return;
  }
  $(`rule-${rule}`).scrollIntoView({ block: 'nearest' });
  if (silence && maySilence) openDialog(group.labels);
}

/** Fill a table. Each row consists of its state and the content of the other cells. */
function fill(name, rows) {
  $(name).hidden = !rows.length;
  refill(
    $(name).tBodies[0],
    ...rows.map(([state, ...cells]) =>
      element(
        'tr',
        {},
        [element('span', { class: `badge alert-${state}` }, state), ...cells].map((content) => cell(content)),
      ),
    ),
  );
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

const getsAlerts = (receivers) => receivers.some(({ kind }) => kind !== 'release-webhook');
const button = (text, subject, onclick) => element('button', { 'aria-label': `${text} ${subject}`, onclick }, text);

function addReceiver() {
  resetReceiverForm();
  openForm('receiver', 'Could not add the receiver', async () => {
    await postJson('/api/v1/receivers', {
      name: $('receiver-name').value,
      url: receiverUrl(),
      incidents: $('receiver-incidents').checked,
    });
    report(['ok', 'The receiver is added. Click Test to send it a message.']);
  });
}

function receiverRow(
  { state, name, address: where, told_at: notifiedAt, message, is_added: isAdded, incidents },
  isAdmin,
) {
  const path = `/api/v1/receivers/${encodeURIComponent(name)}`;
  const test = () => act(`Testing ${name}`, 'POST', `${path}/test`).then(() => poller.now());
  const subscribe = () =>
    postJson(path, { incidents: !incidents }).then(
      () =>
        report([
          'ok',
          incidents
            ? `${name} gets only alerts.`
            : `${name} gets incidents too. Messages can contain code locations and SQL statements.`,
        ]),
      (error) => report(failure(`Could not change ${name}`, error)),
    );
  const remove = () =>
    confirmDeletion(`Delete the receiver ${name}?`, path, () => report(['ok', `${name} is deleted.`]));
  return [
    state,
    element(
      'span',
      {},
      name,
      name !== 'own-alertmanager' && element('small', {}, where),
      incidents && element('small', {}, 'alerts and incidents'),
    ),
    message,
    notifiedAt && since(notifiedAt),
    isAdmin &&
      actions(
        button('Test', name, test),
        isAdded && button(incidents ? 'Stop incidents' : 'Send incidents', `to ${name}`, subscribe),
        isAdded && button('Delete', name, remove),
      ),
  ];
}

/** The rows of a group's rules. A group is edited and deleted as a whole. */
function ruleRows(group, isAdmin) {
  const preset = presetOf(group),
    { file, name, rules } = group;
  const subject = rules.length > 1 ? `the group ${name} with its ${rules.length} rules` : rules[0].name;
  const edit = () =>
    preset
      ? openAlertForm(preset, reportSaved, group)
      : openGroupEditor(group, reportSaved).catch((error) => report(failure('Could not load the group', error)));
  const remove = () =>
    confirmDeletion(`Delete ${subject}?`, rulesPath(file, name), () => report(['ok', `Deleted ${subject}.`]), {
      'If-Match': group.etag,
    });
  return rules.map((rule) => [
    rule.lastError ? 'error' : (rule.state ?? 'recording'),
    element('a', { href: graphAddress(rule.query) }, rule.name),
    rule.lastError || (preset ? describe(preset) : element('code', {}, rule.query)),
    evaluatedText(rule.lastEvaluation),
    isAdmin && actions(button('Edit', rule.name, edit), button('Delete', subject, remove)),
  ]);
}

function show([
  alerts,
  {
    data: { groups },
  },
  { receivers, is_known: isKnown, may_test: isAdmin, may_add: mayAdd },
]) {
  const rules = groups.flatMap((group) => ruleRows(group, isAdmin));
  showAlerts(alerts);
  fill('rules', rules);
  fill(
    'receivers',
    receivers.map((receiver) => receiverRow(receiver, isAdmin)),
  );
  $('no-receivers').hidden = getsAlerts(receivers) || !isKnown;
  $('new-alert').hidden = !isAdmin;
  $('new-receiver').hidden = !mayAdd;
  $('lag').textContent = lagText(groups);
  $('quiet').hidden = alerts.groups.length || !rules.length;
  $('rules').parentElement.hidden = !rules.length;
  $('none').hidden = rules.length;
  $('to-graph').href = graphAddress('');
  if (isFirstResponse) followLink(alerts);
  isFirstResponse = false;
}

$('new-alert').addEventListener('click', () => openAlertForm({}, reportSaved));
$('new-receiver').addEventListener('click', addReceiver);
const poller = new Poller({
  what: 'the alerts',
  host: $('rules'),
  seconds: 15,
  show,
  request: (signal) => Promise.all(SOURCES.map((path) => getJson(path, { signal }))),
});
