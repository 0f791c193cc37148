// The metrics page: a PromQL expression as a chart and a table. Its state is in the URL.
import { GraphChart } from './graph_chart.js';
import { PROCESS_LABELS, profilesOf, rangeParameters, splitAtError, splitLabels, tableRows } from './graph_data.js';
import * as promql from './promql_completion.js';
import { offerRule } from './rule_dialog.js';
import { ruleFile } from './rule_draft.js';
import { metricParameters } from '../../charts/metric_strip.js';
import { Completion } from '../../controls/completion.js';
import { labelList } from '../../controls/label_list.js';
import { linkMenu } from '../../controls/menu_links.js';
import { RangePicker } from '../../controls/range_picker.js';
import { $, cell, element, numberCell } from '../../lib/dom.js';
import { formatCount, exact } from '../../lib/format.js';
import { allowedScopes } from '../../lib/identity.js';
import { Loader } from '../../lib/loader.js';
import { failure, showNotices, showStatus } from '../../lib/notices.js';
import { MAX_LISTED, getJson, getPartial } from '../../lib/requests.js';
import { serverNow } from '../../lib/server_clock.js';
import { PageState } from '../../lib/state.js';
import { clock, dateTime, innerRange, rangeError, rangeText, resolve } from '../../lib/time_range.js';
import { address, tenant, withParameters } from '../../lib/urls.js';

const API = '/prometheus/api/v1';
const MAX_SERIES = 500; // per response
const MAX_NAMES = 60; // listed while there is no query
const MAX_GET_CHARS = 2000; // of a query; proxies limit the length of URLs
const FUNCTIONS = $('query-text')
  .dataset.functions.split(' ')
  .map((name) => `${name}(`);

const state = new PageState({ query: '', from: 'now-1h', until: 'now', sel: '' }, load);
const loader = new Loader($('result'), { what: 'Running the query', skeleton: null });
const profilesLoader = new Loader($('profiles'), { what: 'Looking for profiles', skeleton: null });
const picker = new RangePicker($('range'), $('range-panel'), { onrange: (chosen) => change({ ...chosen, sel: '' }) });
const chart = new GraphChart($('chart'), $('chart-description'), $('legend'), {
  onselect(inner) {
    state.set({ sel: inner ? `${inner.from}-${inner.until}` : '' }, { replace: true });
    showSelection();
  },
  onzoom: (inner) => change({ from: String(inner.from), until: String(inner.until), sel: '' }),
  onpoint(index) {
    this.showValues(index);
    showLegendTime(this.times[index]);
  },
});
let range = resolve(state.values, serverNow());

function change(changes) {
  state.set(changes);
  load();
}

/** Update the page from the state in its URL. */
async function load() {
  const { values } = state,
    nowMs = serverNow(),
    wrong = rangeError(values, nowMs);
  range = resolve(values, nowMs);
  $('query-text').value = values.query;
  $('query-text').ariaInvalid = 'false';
  $('create-rule').disabled = true;
  $('syntax-error').hidden = true;
  picker.show(values);
  linkMenu({ from: values.from, until: values.until });
  showNotices([], $('outcome'));
  showNotices(wrong ? [['bad', wrong]] : []);
  showStatus('loading');
  try {
    const isLoaded = !wrong && (await (values.query ? runQuery(values.query) : listMetrics()));
    if (isLoaded) showStatus('loaded', `Updated ${clock(nowMs)}`);
    else if (wrong) showFailure();
    else if (loader.isCancelled) {
      showFailure('cancelled');
      showNotices([loader.cancelledNotice(load)]);
    }
  } catch (error) {
    showFailure();
    if (error.body?.location) showSyntaxError(values.query, error.body.location);
    else showNotices([failure(values.query ? 'The query failed' : 'Could not list the metrics', error, load)]);
  }
}

/** Show one part of the page's result, or none: an earlier result must not appear to belong to the current query. */
function showPart(shown) {
  for (const id of ['metric-list', 'no-data', 'series']) $(id).hidden = id !== shown;
}

function showFailure(status = 'failed') {
  showPart(null);
  showStatus(status);
}

function showSyntaxError(query, location) {
  const { before, wrong, after, line, column } = splitAtError(query, location);
  showNotices([['bad', `Line ${line}, column ${column}: ${location.message}`]]);
  $('syntax-error').replaceChildren(before, element('mark', {}, wrong || ' '), after);
  $('syntax-error').hidden = false;
  $('query-text').ariaInvalid = 'true';
  $('query-text').setSelectionRange(before.length, before.length);
}

/** Names from the API, such as `labels`, of the series in the range. `metric` restricts them to one metric. */
async function namesOf(path, metric = '', signal = undefined) {
  const parameters = {
    start: range.from / 1000,
    end: range.until / 1000,
    'match[]': metric,
    limit: path.includes('__name__') ? '' : MAX_LISTED,
  };
  return (await getJson(`${API}/${path}`, { parameters, signal })).data;
}

async function suggestions({ kind, name, metric }, cached) {
  const read = (path) => cached(`${path} ${metric}`, () => namesOf(path, metric));
  if (kind === 'metric') return [...(await read('label/__name__/values')), ...FUNCTIONS];
  if (kind === 'name' || kind === 'grouping') return (await read('labels')).filter((label) => !label.startsWith('__'));
  return kind === 'value' && name ? read(`label/${encodeURIComponent(name)}/values`) : [];
}

/** List the metrics as links. Resolves with false if it was cancelled. */
async function listMetrics() {
  const names = await loader.run((signal) => namesOf('label/__name__/values', '', signal));
  if (!names) return false;
  const stored = names.filter((name) => !name.startsWith('profile_'));
  $('metric-names').replaceChildren(
    ...stored
      .slice(0, MAX_NAMES)
      .map((name) =>
        element('li', {}, element('a', { href: state.link({ query: promql.metricSelector(name) }) }, name)),
      ),
  );
  $('metric-count').textContent =
    stored.length > MAX_NAMES ? `the first ${MAX_NAMES} of ${stored.length}; type a name to search all` : '';
  $('no-metrics').hidden = stored.length > 0;
  showPart('metric-list');
  return true;
}

function evaluate(path, given, signal) {
  const parameters = { ...given, limit: MAX_SERIES };
  const isLong = parameters.query.length > MAX_GET_CHARS;
  return getJson(
    `${API}/${path}`,
    isLong ? { method: 'POST', body: new URLSearchParams(parameters), signal } : { parameters, signal },
  );
}

/** Evaluate a query over the range and at its end. Resolves with false if it was cancelled. */
async function runQuery(query) {
  const { step } = metricParameters(query, range);
  const responses = await loader.run((signal) =>
    Promise.all([
      evaluate('query', { query, time: range.until / 1000 }, signal),
      evaluate('query_range', rangeParameters(query, range, step), signal).catch((error) => error),
    ]),
  );
  if (!responses) return false;
  const [instant, overTime] = responses,
    hasChart = !(overTime instanceof Error);
  const rows = tableRows(instant.data, clock),
    isEmpty = hasChart && !rows.length && !overTime.data.result.length;
  showPart(isEmpty ? 'no-data' : 'series');
  showTable(rows);
  $('chart-panel').hidden = !hasChart;
  const notes = (field) => [...new Set(responses.flatMap((response) => response[field] ?? []))];
  showNotices([
    ...(hasChart ? showChart(overTime, step) : [failure('No chart', overTime, load)]),
    ...notes('warnings').map((text) => [
      'warn',
      text.startsWith('results truncated')
        ? `Only the first ${MAX_SERIES} series were loaded. Add label filters or aggregate them.`
        : text,
    ]),
    ...notes('infos').map((text) => ['info', text]),
  ]);
  $('create-rule').disabled = !hasChart;
  return true;
}

/**
 * Draw a response of /query_range.
 * @returns notices about series that are not drawn
 */
function showChart(response, step) {
  const { result } = response.data;
  const unit =
    result.length && result.every(({ metric }) => /(?<!_per)_bytes(?:_total)?$/.test(metric.__name__)) ? 'bytes' : '';
  chart.show({ response, ...range, step: 1000 * step, unit });
  chart.select(innerRange(state.values.sel, range));
  $('chart-step').textContent = `one point every ${exact(step, 's')}`;
  showLegendTime();
  showSelection();
  return [
    result.length > chart.series.length && [
      'info',
      `The chart shows the ${chart.series.length} largest of ${result.length} series.`,
    ],
    result.some((series) => series.histograms) && [
      'info',
      'Native histograms are not drawn. Apply a function such as histogram_quantile() or histogram_count().',
    ],
  ].filter(Boolean);
}

const showLegendTime = (time = range.until) => {
  $('legend-time').textContent = `Values at ${dateTime(time)}`;
};

/** One column for each label that differs between the rows. */
function showTable(rows) {
  const { common, names } = splitLabels(rows.map(({ labels }) => labels));
  const columns = rows.length === 1 ? Object.keys(common) : names;
  const head = (text, style) => element('th', { scope: 'col', class: style }, text);
  $('table-time').textContent = `${formatCount(rows.length, 'series', 'series')} at ${dateTime(range.until)}`;
  $('common-labels').replaceChildren((rows.length > 1 && labelList(common)) || '');
  $('table').hidden = !rows.length;
  $('no-rows').hidden = rows.length > 0;
  $('table').tHead.replaceChildren(
    element(
      'tr',
      {},
      columns.map((name) => head(name)),
      head('Value', 'number'),
    ),
  );
  $('table').tBodies[0].replaceChildren(
    ...rows.map(({ labels, text }) =>
      element(
        'tr',
        {},
        columns.map((name) => cell(labels[name] ?? '')),
        numberCell(text),
      ),
    ),
  );
}

/** Show the selected interval, with a link to its profiles. */
async function showSelection() {
  const { inner } = chart;
  $('selection').hidden = !inner;
  $('selection-hint').hidden = Boolean(inner);
  $('profiles').replaceChildren();
  if (!inner) {
    profilesLoader.cancel();
    return;
  }
  $('selection-text').textContent = rangeText(inner);
  const parameters = { ...inner, labels: ['service_name', ...PROCESS_LABELS].join() };
  try {
    const response = await profilesLoader.run((signal) => getPartial('/api/v1/series', parameters, signal));
    if (response) $('profiles').replaceChildren(profilesLink(response.series, inner));
  } catch (error) {
    showNotices([failure('Could not look for profiles', error, showSelection)], $('outcome'));
  }
}

function profilesLink(profiled, inner) {
  if (!profiled.length) return element('span', { class: 'dim' }, 'No profiles in this interval');
  const { query, name } = profilesOf(chart.labelsOfInterest(inner), profiled) ?? { query: '{}', name: 'all services' };
  const href = withParameters(address('/explore'), {
    query,
    ...range,
    sel: state.values.sel,
    metric: state.values.query,
    tenant: tenant(),
  });
  return element('a', { class: 'button primary', href }, `Profiles of ${name}`);
}

const completion = new Completion($('query-text'), $('suggestions'), { ...promql, suggestions });
$('query-form').addEventListener('submit', (event) => {
  event.preventDefault();
  completion.close();
  change({ query: $('query-text').value.trim(), sel: '' });
});
$('query-text').addEventListener('keydown', (event) => {
  if (event.key !== 'Enter' || event.shiftKey || event.isComposing || event.defaultPrevented) return;
  event.preventDefault();
  $('query-form').requestSubmit();
});
$('selection-zoom').addEventListener('click', () => chart.onzoom(chart.inner));
$('selection-clear').addEventListener('click', () => {
  chart.pin(-1);
  chart.choose(null);
});
offerRule($('create-rule'), () => {
  const query = $('query-text').value.trim() || state.values.query;
  // The chart suggests a threshold only for the query that it shows.
  return ruleFile(query, query === state.values.query.trim() ? +chart.axis.top.toPrecision(12) : 0);
});
allowedScopes().then(
  (scopes) => {
    $('create-rule').hidden = !scopes.has('admin');
  },
  () => {},
); // load() reports errors
load();
