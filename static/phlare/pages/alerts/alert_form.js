// The dialogs that create and edit rules: a form for the usual alerts, and the text of any other group.
import { HANDLER_LABELS, MEASURES, handlerTitle, pick, ruleOf } from './alert_presets.js';
import { openForm, postJson } from '../../controls/form_dialog.js';
import { $ } from '../../lib/dom.js';
import { MAX_LISTED, getJson, request } from '../../lib/requests.js';
import { formatSelector } from '../../lib/selector.js';
import { serverNow } from '../../lib/server_clock.js';

const NAMESPACE = 'alerts-page';
const OFFSET_SECONDS = 60; // rules over profiles are evaluated this far in the past
const RECENT = { from: 'now-1h', until: 'now' };

/** The API path of a namespace, or of one of its groups. */
export const rulesPath = (...names) => ['/prometheus/config/v1/rules', ...names.map(encodeURIComponent)].join('/');

const measure = () => MEASURES[$('alert-measure').value];
const usualMinutes = ({ minutes = 5 }) => minutes;
const handlerOption = (labels) => [JSON.stringify(pick(labels, HANDLER_LABELS)), handlerTitle(labels)];
let loading = new AbortController();

function readForm() {
  const scope = {
    service_name: $('alert-service').value,
    ...(measure().isOfCalls && JSON.parse($('alert-handler').value)),
  };
  return {
    measure: $('alert-measure').value,
    scope,
    threshold: $('alert-threshold').valueAsNumber || 0,
    minutes: $('alert-minutes').valueAsNumber,
  };
}

/**
 * Replace the options after the first with [value, text] pairs. The `chosen` pair is selected, and added if it is
 * missing.
 */
function offer(select, pairs, chosen = [select.value, select.selectedOptions[0].text]) {
  const [any] = select.options,
    others = [...new Map([chosen, ...pairs])].filter(([value]) => value !== any.value);
  select.replaceChildren(
    any,
    ...others.sort((a, b) => a[1].localeCompare(b[1])).map(([value, text]) => new Option(text, value)),
  );
  [select.value] = chosen;
}

async function loadChoices(signal) {
  const { names } = await getJson('/api/v1/labels/service_name/values', { parameters: RECENT, signal });
  offer(
    $('alert-service'),
    names.map((name) => [name, name]),
  );
  if (!$('alert-service').value || !measure().isOfCalls) return;
  const query = formatSelector([
    { name: 'service_name', op: '=', value: $('alert-service').value },
    { name: '__name__', op: '=', value: 'call_durations' },
  ]);
  const { series } = await getJson('/api/v1/series', {
    parameters: { ...RECENT, query, labels: HANDLER_LABELS.join(), limit: MAX_LISTED },
    signal,
  });
  offer($('alert-handler'), series.map(handlerOption));
}

/** Describe the current value, which helps to choose a threshold and shows whether the alert could ever fire. */
async function currentValue(signal) {
  const { value, scale, unit, isOfCalls, isAbsence, ifEmpty, ifPresent, period } = measure();
  if (isAbsence && !$('alert-service').value) return 'Choose the service that is expected to be active.';
  const parameters = { query: `topk(1, ${value(readForm().scope)})`, time: serverNow() / 1000 - OFFSET_SECONDS };
  const [highest] = (await getJson('/prometheus/api/v1/query', { parameters, signal })).data.result;
  if (!highest)
    return (
      ifEmpty ??
      (isOfCalls
        ? 'No recent calls. Durations and failures come from services that are started with phlare run.'
        : 'No recent data.')
    );
  if (ifPresent) return ifPresent;
  const subject = `${highest.metric.service_name} ${handlerTitle(highest.metric)}`.trim();
  const now = highest.value[1] / scale;
  return `Now ${now >= 100 ? Math.round(now) : Number(now.toPrecision(3))} ${unit} for ${subject}, ${period ?? (isOfCalls ? 'over five minutes' : 'all processes together')}.`;
}

async function update() {
  loading.abort();
  loading = new AbortController();
  const { signal } = loading,
    { unit, most = 1e9, isOfCalls, isAbsence = false } = measure();
  $('alert-unit').textContent = unit;
  $('alert-threshold').max = most;
  $('alert-threshold').disabled = isAbsence;
  $('alert-threshold').parentElement.hidden = isAbsence;
  $('alert-service').required = isAbsence;
  $('alert-handler').parentElement.hidden = !isOfCalls;
  $('alert-now').textContent = 'Loading…';
  const [text] = await Promise.all([currentValue(signal), loadChoices(signal)]).catch((error) => [
    `Could not load the current values: ${error.message}`,
  ]);
  if (!signal.aborted) $('alert-now').textContent = text;
}

/**
 * Open the form with some or all values of a preset. Saving replaces `group` if it is given, and then calls `onsaved`.
 * @param {Partial<import('./alert_presets.js').Preset>} preset
 */
export function openAlertForm({ measure: name, scope = {}, threshold, minutes }, onsaved, group = null) {
  $('alert-title').textContent = group ? 'Edit alert' : 'New alert';
  $('alert-measure').replaceChildren(
    ...Object.entries(MEASURES).map(([value, { title }]) => new Option(title, value, false, value === name)),
  );
  offer($('alert-service'), [], [scope.service_name ?? '', scope.service_name]);
  offer($('alert-handler'), [], handlerOption(scope));
  let previous = measure();
  $('alert-threshold').value = threshold ?? previous.usual ?? 0;
  $('alert-minutes').value = String(minutes ?? usualMinutes(previous));
  $('alert-measure').onchange = () => {
    if (measure().unit !== previous.unit) $('alert-threshold').value = measure().usual ?? 0;
    if ($('alert-minutes').valueAsNumber === usualMinutes(previous))
      $('alert-minutes').value = String(usualMinutes(measure()));
    previous = measure();
    update();
  };
  $('alert-service').onchange = () => {
    offer($('alert-handler'), [], handlerOption({}));
    update();
  };
  $('alert-handler').onchange = update;
  const target = group ?? { file: NAMESPACE, name: `alert-${Date.now().toString(36)}` };
  const condition = group ? { 'If-Match': group.etag } : { 'If-None-Match': '*' };
  openForm('alert', 'Could not save the alert', () =>
    postJson(rulesPath(target.file), { name: target.name, rules: [ruleOf(readForm())] }, condition).then(onsaved),
  );
  update();
}

/** Open a group as YAML. Rejects if the group cannot be loaded. */
export async function openGroupEditor({ file, name }, onsaved) {
  const response = await request(rulesPath(file, name));
  $('group-text').value = await response.text();
  const headers = { 'Content-Type': 'application/yaml', 'If-Match': response.headers.get('ETag') };
  openForm('group', 'Could not save the group', () =>
    request(rulesPath(file), { method: 'POST', body: $('group-text').value, headers }).then(onsaved),
  );
}
