// The status page: health of all components, the queries, and the configuration.
import { showOwnMetrics } from './own_metrics.js';
import { watchQueries } from './queries.js';
import { $, badge, cell, element, headCell, numberCell } from '../../lib/dom.js';
import { age } from '../../lib/format.js';
import { Poller, showFigures } from '../../lib/poller.js';
import { getJson } from '../../lib/requests.js';
import { PageState } from '../../lib/state.js';
import { healthNotices, showHealth } from '../../shell/health.js';

const PERIOD_SECONDS = 5;
const state = new PageState({ find: '', set: '' }, () => {
  fill();
  showSettings();
});

function fill() {
  $('find').value = state.values.find;
  $('all').checked = state.values.set === 'all';
}

function show(response) {
  const { own_metrics_tenant: tenant } = response;
  $('own-range').parentElement.hidden = !tenant;
  $('no-metrics').hidden = Boolean(tenant);
  if (tenant && $('own-metrics').hidden) showOwnMetrics(tenant);
  showComponents(response);
  showDuties(response);
  showDisks(response);
  showSettings();
}

function showComponents({ verdict, version, uptime_seconds: up, python_version: python, components }) {
  showHealth(verdict);
  showFigures([
    ['Health', verdict.title, '', `health-${verdict.state}`],
    ['Version', version],
    ['Uptime', age(up)],
    ['Python', python],
  ]);
  $('components').tBodies[0].replaceChildren(
    ...components.map((component) =>
      element(
        'tr',
        { class: `health-${component.health}` },
        headCell(component.name),
        cell(badge(component.health)),
        numberCell(component.latency_ms === null ? '—' : `${component.latency_ms.toFixed(1)} ms`),
        cell(component.detail),
      ),
    ),
  );
}

function showDuties({ duties = [] }) {
  $('duties-panel').hidden = !duties.length;
  $('duties').tBodies[0].replaceChildren(
    ...duties.map((status) =>
      element(
        'tr',
        { class: `duty-${status.state}` },
        headCell(status.duty.replace('-', ' ') + (status.ingester ? ` of ${status.ingester}` : '')),
        cell(badge(status.state)),
        cell(status.success_age_seconds === null ? 'none on record' : `${age(status.success_age_seconds)} ago`),
        cell(age(status.deadline_seconds)),
      ),
    ),
  );
}

function showDisks({ disks = [], disk_advice: advice }) {
  $('disks-panel').hidden = !disks.length;
  $('disks').tBodies[0].replaceChildren(
    ...disks.map((disk) => element('tr', {}, headCell(disk.name), cell(disk.summary))),
  );
  $('disk-advice').hidden = !advice;
  $('disk-advice').textContent = advice;
}

function showSettings() {
  const settings = poller.data?.configuration;
  if (!settings) return;
  const wanted = state.values.find.trim().toLowerCase();
  const rows = settings.filter(
    (setting) =>
      (state.values.set === 'all' || setting.is_set || wanted) &&
      `${setting.name} ${setting.value}`.toLowerCase().includes(wanted),
  );
  $('settings-summary').textContent =
    `web process: ${settings.filter((setting) => setting.is_set).length} of ${settings.length} settings set explicitly; secrets are hidden`;
  $('settings-none').hidden = rows.length > 0;
  $('settings').hidden = !rows.length;
  $('settings').tBodies[0].replaceChildren(
    ...rows.map((setting) =>
      element(
        'tr',
        { class: setting.is_set ? 'is-set' : null },
        headCell(element('code', {}, setting.name)),
        cell(setting.value || '—'),
        element('td', { class: 'dim' }, setting.default || '—'),
      ),
    ),
  );
}

$('find').addEventListener('input', () => {
  state.set({ find: $('find').value }, { replace: true });
  showSettings();
});
$('all').addEventListener('change', () => {
  state.set({ set: $('all').checked ? 'all' : '' });
  showSettings();
});
fill();
watchQueries();
const poller = new Poller({
  what: 'the status',
  host: $('components').tBodies[0],
  seconds: PERIOD_SECONDS,
  request: (signal) => getJson('/api/v1/status', { signal }),
  show,
  notices: ({ verdict }) => (verdict.causes.length ? healthNotices(verdict) : []),
});
