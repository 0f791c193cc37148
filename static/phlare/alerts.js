// The alerts page: pending and firing alerts, their receivers, and the health of each rule.
import { age, quantity } from './format.js';
import { $, act, address, cell, element, getJson, refill } from './page.js';
import { Poller } from './poller.js';
import { since } from './server_clock.js';

/** Fill a table. Each row consists of its state and the content of the other cells. */
function fill(name, rows) {
  $(name).hidden = !rows.length;
  refill($(name).tBodies[0], ...rows.map(([state, ...cells]) => element('tr', {},
    [element('span', { class: `badge alert-${state}` }, state), ...cells].map((one) => cell(one)))));
}

const ago = (time) => since(Date.parse(time));

/**
 * Report a lag only if a group has missed a whole interval; a shorter delay is just the wait for a worker's next poll.
 */
function lagText(groups) {
  const evaluated = groups.filter((group) => group.lag !== null);
  const late = evaluated.filter((group) => group.lag > Math.max(group.interval, 30)).sort((a, b) => b.lag - a.lag);
  if (!late.length) return evaluated.length ? 'are on time' : '';
  return `are late in ${late.length} of ${groups.length} groups: ${late[0].file}/${late[0].name} by ${age(late[0].lag)}`;
}

function show([{ data: { groups } }, { receivers, is_known: isKnown, may_test: mayTest }]) {
  fill('receivers', receivers.map(({ state, name, address: where, told_at: notifiedAt, message }) => [
    state, element('span', {}, name, element('small', {}, where)), message, notifiedAt && since(notifiedAt),
    mayTest && element('button', {
      'aria-label': `Test ${name}`, onclick: () => act(`Testing ${name}`, 'POST', `/api/v1/receivers/${name}/test`).then(() => poller.now()),
    }, 'Test'),
  ]));
  $('nobody').hidden = receivers.length || !isKnown;
  const rules = groups.flatMap((group) => group.rules);
  const alerts = rules.flatMap((rule) => rule.alerts ?? []);
  fill('alerts', alerts.map(({ state, labels: { alertname, ...labels }, annotations, explore, value, activeAt }) => [
    state, explore ? element('a', { href: address(explore) }, alertname) : alertname,
    annotations.summary ?? annotations.description ?? Object.entries(labels).map((pair) => pair.join('=')).join(' '), quantity(+value), ago(activeAt),
  ]));
  fill('rules', rules.map((rule) => [rule.lastError ? 'error' : rule.state ?? 'recording', rule.name, rule.lastError || element('code', {}, rule.query), ago(rule.lastEvaluation)]));
  $('lag').textContent = lagText(groups);
  $('quiet').hidden = alerts.length || !rules.length;
  $('none').hidden = rules.length;
}

const poller = new Poller({
  what: 'the alerts', host: $('rules'), seconds: 15, show,
  request: (signal) => Promise.all(['/prometheus/api/v1/rules', '/api/v1/receivers'].map((path) => getJson(path, { signal }))),
});
