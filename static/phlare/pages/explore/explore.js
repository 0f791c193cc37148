// The explore page. Its state is in the URL; each part loads its own data, and only when its parameters change.
import {
  DEFAULTS,
  aroundSelection,
  bandOf,
  chartRequest,
  comparison,
  comparisonWithBefore,
  countedRange,
  fixedTimes,
  graphParameters,
  groupQuery,
  linesParameters,
  movedRange,
  placesParameters,
  rangeOf,
  refreshSeconds,
  selectionOf,
  servicesParameters,
  topParameters,
  traceOf,
} from './explore_query.js';
import { exportMenu } from './export_menu.js';
import { GraphPanel } from './graph_panel.js';
import { Part } from './part.js';
import { denominatorParameters, perCall, perCallNotice, withinCalls } from './per_call.js';
import { firstWithData } from './recent_data.js';
import { releaseComparison, releasesParameters, showReleases } from './release_list.js';
import { ServiceList } from './services.js';
import { Legend } from '../../charts/legend.js';
import { MetricStrip, metricParameters } from '../../charts/metric_strip.js';
import { Timeline } from '../../charts/timeline.js';
import { Completion } from '../../controls/completion.js';
import { storeMenuQuery } from '../../controls/menu_links.js';
import { RangePicker } from '../../controls/range_picker.js';
import { attachShare } from '../../controls/share.js';
import { offerSkipLink } from '../../controls/skip_link.js';
import { decode, follow } from '../../flame/flame_data.js';
import { setPlaces } from '../../flame/function_places.js';
import { hasHidden, withSubtree } from '../../flame/subtree.js';
import { explainWidth } from '../../flame/width_hint.js';
import { copyText } from '../../lib/clipboard.js';
import { $, element, setText } from '../../lib/dom.js';
import { queryBounds } from '../../lib/longest_range.js';
import { failure, showNotices, showStatus } from '../../lib/notices.js';
import { onDemand } from '../../lib/on_demand.js';
import { poll } from '../../lib/poller.js';
import { MAX_LISTED, getJson, getPartial } from '../../lib/requests.js';
import { complete, completionAt } from '../../lib/selector.js';
import { serverNow } from '../../lib/server_clock.js';
import { PageState } from '../../lib/state.js';
import { clock, innerRange, isRelative, rangeError, rangeText, selectedRange } from '../../lib/time_range.js';
import { address, tenant, withParameters } from '../../lib/urls.js';
import { LabelBar, loadLabels } from '../../query/labels.js';
import { offerOrigins, originsNotices, showCodeSwitch, sourceNote } from '../../query/origins.js';
import { listTypes, samplesNotice } from '../../query/profile_types.js';
import {
  bandText,
  byPreference,
  initialCode,
  initialState,
  failureTexts,
  hiddenText,
  missingNotice,
  pointsAfter,
  queryOf,
  resolutionText,
  serviceOf,
  servicesOf,
  slotsAfter,
  staleText,
  typeOf,
  typesOf,
} from '../../query/query_data.js';

const MAX_PATH_CHARS = 6000; // of a frame's path in a URL; proxies limit the length of URLs

const state = new PageState(DEFAULTS, load);
const notices = new Map(); // topic -> its notices
const parts = {
  services: new Part('services', 'services'),
  timeline: new Part('chart', 'the timeline'),
  metric: new Part('metric-chart', 'the metric'),
  graph: new Part('graph-views', 'the flame graph', { what: 'Merging profiles' }),
  calls: new Part('graph-views', 'call counts'),
  top: new Part('functions', 'the function table'),
  deep: new Part('flame', 'small frames'),
  labels: new Part('labels', 'labels', { get: loadLabels }),
  lines: new Part('services', 'service totals'),
  releases: new Part('releases', 'releases'),
};
const ALL = Object.values(parts);
const MAIN = [parts.services, parts.timeline, parts.graph]; // if one of these fails, the page is stale
const DIVIDED = [parts.graph, parts.top, parts.deep]; // parts whose values can be per call
let nowMs = serverNow();
state.set(aroundSelection(state.values, nowMs), { replace: true });
// A trace crosses services.
if (state.values.trace && !state.values.query) state.set({ query: '{}' }, { replace: true });
const isComplete = () => Boolean(state.values.query && state.values.type);
// Requested early, because building the page takes as long as the response. load() uses the results and reports errors.
if (!refreshSeconds(state.values) && !rangeError(state.values, nowMs)) {
  if (isComplete() && !state.values.per)
    parts.graph.load('/api/v1/flamegraph', graphParameters(state.values, nowMs)).catch(() => {});
  parts.services.load('/api/v1/series', servicesParameters(state.values, nowMs)).catch(() => {});
}
let shownAt = 0;
let deepened = new Set(); // paths of the shown graph whose small frames were loaded
let refreshing = null;
let placesKey = null; // query and type for which source locations were loaded

const services = new ServiceList($('services'), $('service-filter'), $('service'), {
  onpick: (name) => lookAt(queryOf(name), { group: '', profile: '', span: '', band: '', columns: [] }),
});
const labels = new LabelBar($('labels'), { onquery: (query) => change({ query }) });
const picker = new RangePicker($('range'), $('range-panel'), {
  onrange: (range) => {
    nowMs = serverNow();
    change({ ...range, sel: '' });
  },
});
const selecting = {
  onselect: (inner) => change({ sel: inner ? `${inner.from}-${inner.until}` : '' }),
  onzoom: (inner) => change({ from: String(inner.from), until: String(inner.until), sel: '' }),
  onpoint(index) {
    $('timeline-value').textContent = index < 0 ? '' : this.pointText(index);
  },
};
const timeline = new Timeline($('timeline'), $('timeline-description'), selecting);
const strip = new MetricStrip($('metric-chart'), $('metric-description'), selecting);
const heatmap = onDemand(
  'heatmap',
  ({ Heatmap }) =>
    new Heatmap($('heatmap'), $('exemplars'), {
      onpick: (exemplar) =>
        choosePart({ profile: exemplar.span_id ? '' : exemplar.profile_id, span: exemplar.span_id || '' }),
      onarea: (area) =>
        choosePart(area && { sel: `${area.from}-${area.until}`, band: `${area.least}-${area.most ?? ''}` }),
      ondescribe: (text) => {
        $('timeline-value').textContent = text;
      },
    }),
);
const legend = new Legend($('legend'), {
  onhighlight: (index) => timeline.highlight(index),
  onopen: (value) => lookAt(groupQuery(state.values, value), { group: '' }),
  difference: (a, b) =>
    diffAddress(comparison(state.values, nowMs, groupQuery(state.values, a), groupQuery(state.values, b))),
});
const sideBySide = onDemand(
  'sideBySide',
  ({ SideBySide }) =>
    new SideBySide($('across'), {
      state,
      onselect: (name) => panel.function.open(name),
      graphIn: (host, onframe) => panel.graphIn(host, onframe),
      difference: (a, b) => diffAddress(comparison(state.values, nowMs, a, b)),
    }),
);
const panel = new GraphPanel(state, {
  onsteps: deepen,
  onaction: act,
  wantsTop: () => parts.top.response?.functions,
  side: () => ({
    parameters: withinCalls(graphParameters(state.values, nowMs), panel.response.basis),
    note: sourceNote(state.values),
  }),
  onacross: () =>
    sideBySide().then(
      (view) => view.show(graphParameters(state.values, nowMs)),
      (error) => setNotices('across', [failure('Could not open the view', error)]),
    ),
});
offerOrigins($('origins'), { state, change, tableRequest: () => ['/api/v1/top', topParameters(state.values, nowMs)] });
explainWidth($('flame'));
offerSkipLink($('graph-views'));
attachShare($('share'), () => linkTo(null));
exportMenu($('export'), {
  parameters: () => graphParameters(state.values, nowMs),
  canvas: () => panel.flame.canvas,
  onfail: (error) => setNotices('export', [failure('Export failed', error)]),
});
new Completion($('query-text'), $('suggestions'), { complete, completionAt, suggestions });

const range = () => rangeOf(state.values, nowMs);
const diffAddress = (values) => withParameters($('page').dataset.diff, { ...values, tenant: tenant() });

/** Label names or values for the selector field. */
async function suggestions({ kind, name }, cached) {
  const read = (path, limit) =>
    cached(path, async () => (await getJson(path, { parameters: { ...range(), ...limit } })).names);
  if (kind === 'name') return (await read('/api/v1/labels')).filter((label) => !label.startsWith('__'));
  return kind === 'value' && name
    ? read(`/api/v1/labels/${encodeURIComponent(name)}/values`, { limit: MAX_LISTED })
    : [];
}

function change(changes) {
  notices.delete('export');
  state.set(changes);
  load();
}

/**
 * Select an area of the heatmap, or all profiles for null. Times are resolved, because the cells would otherwise move.
 */
const choosePart = (part) =>
  change({ ...(part && fixedTimes(state.values, nowMs)), sel: '', band: '', profile: '', span: '', ...part });

/** Show another query, with the current profile type if the query's service has it. */
const lookAt = (query, more = {}) => change({ query, type: typeOf(services.types, query, state.values.type), ...more });

function setNotices(topic, list) {
  notices.set(topic, list.filter(Boolean));
  const old = parts.graph.error && shownAt ? `${staleText(shownAt)} ` : '';
  const errors = ALL.filter((part) => part.error).map((part) => [part.name, part.error]);
  const failed = failureTexts(errors).map(([what, error]) => failure(old + what, error, retry));
  showNotices([...notices.values(), failed].flat());
}

/**
 * Load and show one part. Errors become notices with a retry.
 * @param {Part} part
 * @param {string} path
 * @param {Record<string, any>} parameters
 * @param {(response: any, view: any) => unknown} show
 * @param {Function} [script] from on_demand.js; `show` receives its view after the response
 * @returns the data, or undefined if there is none
 */
async function loadPart(part, path, parameters, show, script) {
  const generation = ++part.generation;
  try {
    const view = script && (await script());
    const counting = DIVIDED.includes(part) ? denominatorParameters(state.values, nowMs) : null;
    const basis = counting && (await parts.calls.load('/api/v1/calls/denominator', counting));
    if (part.generation !== generation || basis === undefined) return undefined;
    const totals = await fetchPart(part, path, withinCalls(parameters, basis));
    if (totals === undefined) return undefined;
    const response = perCall(totals, basis);
    if (part === parts.graph) notices.set('calls', [perCallNotice(state.values, basis)].filter(Boolean));
    part.response = response;
    await show(response, view);
    part.error = null;
    return response;
  } catch (error) {
    part.error = error;
    if (MAIN.includes(part)) {
      $('graph-views').classList.remove('skeleton');
      if (shownAt) showStatus('stale', `Stale · data from ${clock(shownAt)}`);
      else showStatus('failed');
    }
    return undefined;
  } finally {
    setNotices('missing', [
      missingNotice(
        ALL.flatMap((part) => part.response ?? []),
        refresh,
      ),
    ]);
  }
}

/** Use the default number of frames if the tenant's limit is below the page's default. */
async function fetchPart(loader, path, parameters) {
  try {
    return await loader.load(path, parameters);
  } catch (error) {
    if (error.reason !== 'flamegraph_limit') throw error;
    return loader.load(path, { ...parameters, max_nodes: 0 });
  }
}

function retry() {
  for (const part of ALL) if (!part.controller) part.forget();
  load();
}

/** Update the page from the state in its URL. A part is reloaded only if its parameters changed. */
async function load() {
  const { values } = state;
  controls();
  const wrong = rangeError(values, nowMs);
  setNotices('range', [wrong && ['bad', wrong]]);
  if (wrong) {
    for (const id of ['services', 'chart', 'graph-views']) $(id).classList.remove('skeleton');
    showStatus('failed');
    return;
  }
  showStatus('loading');
  const loadGraph = () => loadPart(parts.graph, '/api/v1/flamegraph', graphParameters(state.values, nowMs), showGraph);
  let graph = isComplete() ? loadGraph() : null; // does not depend on the list of services, so it starts first
  const listed = loadPart(parts.services, '/api/v1/series', servicesParameters(values, nowMs), showServices);
  if (!graph) {
    if (!(await listed)) return;
    if (!chooseInitial()) {
      if (!(await openRecent(values))) showUpdated();
      return;
    }
    graph = loadGraph();
  }
  showMetric();
  const [path, parameters] = chartRequest(state.values, nowMs);
  const line = loadPart(parts.timeline, path, parameters, showChart, parameters.counted && heatmap);
  const done = await Promise.all([listed, graph, line]);
  if (!values.query && done[1]?.profiles === 0 && (await openRecent(values))) return;
  if (done.every(Boolean)) {
    showUpdated();
    $('page').dataset.state = 'loaded';
  } else if ($('status').dataset.state === 'loading' && !parts.graph.controller && !parts.calls.controller)
    showStatus('cancelled');
  if (!done[1]) return;
  loadPart(parts.labels, '/api/v1/series', { ...range(), ...selectionOf(state.values) }, showLabels);
  loadPart(parts.lines, '/api/v1/timeline', linesParameters(state.values, nowMs), showLines);
  loadPart(parts.releases, '/api/v1/releases', releasesParameters(state.values, nowMs), markReleases);
  queryBounds().then(offerRanges);
}

const showUpdated = () => showStatus('loaded', `Updated ${clock(Date.now())}`);

/**
 * Select the initial service and profile type.
 * @returns whether there is any data
 */
function chooseInitial() {
  const first = initialState(state.values, services.types, services.favourites);
  if (first)
    state.set({ ...first, code: initialCode(state.values, typesOf(services.types, first.query)) }, { replace: true });
  controls();
  return Boolean(first);
}

/**
 * If the first service has no data, open a service with data. Searches the last day if the URL has no range.
 * @returns whether the page state changed
 */
async function openRecent({ type, from, until }) {
  const { values } = state;
  for (const start of from === DEFAULTS.from ? [from, 'now-24h'] : [from]) {
    const found = await firstWithData(rangeOf({ from: start, until }, nowMs), services.favourites, type).catch(
      () => null,
    );
    if (values !== state.values) return true; // the user changed the state meanwhile
    if (!found) continue;
    state.set({ ...found, from: start }, { replace: true });
    await load();
    return true;
  }
  return false;
}

function showServices(response) {
  services.show(servicesOf(response.series), serviceOf(state.values.query));
  const isEmpty = !services.names.length;
  $('empty').hidden = !isEmpty || !response.sources.complete; // the missing sources may have data
  $('shown').hidden = isEmpty;
  if (isEmpty) offerMetrics();
  controls();
}

function showChart(response, heat) {
  const { from, until } = range();
  const isHeat = 'slots' in response;
  $('timeline').hidden = isHeat;
  $('heatmap').hidden = $('exemplars').hidden = !isHeat;
  $('resolution').textContent = resolutionText(response.step_ms);
  if (isHeat) {
    legend.host.hidden = true;
    const { values } = state,
      area = (bandOf(values) || selectedRange(values.sel)) && {
        ...countedRange(values, nowMs),
        least: 0,
        most: null,
        ...bandOf(values),
      };
    heat.show(
      { ...response, slots: slotsAfter(response.slots, from) },
      { from, until, picked: values.span || values.profile, area },
    );
    return;
  }
  timeline.stacked = state.values.chart !== 'lines';
  timeline.show({
    series: pointsAfter(response.series, from),
    from,
    until,
    step: response.step_ms,
    unit: response.unit,
    inUse: response.in_use,
  });
  timeline.select(innerRange(state.values.sel, { from, until }));
  legend.show(timeline, state.values.group);
}

/** Draw the metric in the URL below the timeline. */
function showMetric() {
  const { metric } = state.values;
  $('metric-chart').hidden = $('metric-remove').hidden = !metric;
  if (!metric) {
    parts.metric.error = null;
    parts.metric.cancel();
    return;
  }
  const parameters = metricParameters(metric, range());
  loadPart(parts.metric, '/prometheus/api/v1/query_range', parameters, (response) => {
    strip.show({ response, ...range(), step: 1000 * parameters.step });
    strip.select(innerRange(state.values.sel, range()));
  });
}

/** Without profiles, link to the metrics page if the range has metrics. Failures are ignored. */
async function offerMetrics() {
  const { from, until } = range(),
    parameters = { start: from / 1000, end: until / 1000 };
  const { data } = await getJson('/prometheus/api/v1/label/__name__/values', { parameters }).catch(() => ({
    data: [],
  }));
  $('only-metrics').hidden = data.every((name) => name.startsWith('profile_'));
}

function showGraph(response) {
  if (response !== panel.response) {
    deepened = new Set();
    // These belong to the previous graph.
    for (const part of [parts.top, parts.deep]) {
      part.response = null;
      part.error = null;
    }
    panel.show(response);
    // After it is painted.
    if (!shownAt) requestAnimationFrame(() => setTimeout(() => performance.mark('phlare-first-graph')));
    shownAt = Date.now();
    if (response.hidden_nodes)
      loadPart(parts.top, '/api/v1/top', topParameters(state.values, nowMs), () => panel.relist());
  } else panel.restore();
  $('facts').textContent = panel.facts();
  showChoiceNotices();
  // Then an empty graph does not mean that the query has no data.
  const isNarrowed = bandOf(state.values) || state.values.focus || state.values.trace;
  setNotices('facts', [
    samplesNotice(state.values.type, typesOf(services.types, state.values.query)),
    hiddenNotice(response),
    pickedNotice(),
    traceNotice(response),
    response.total || !response.sources.complete || isNarrowed
      ? null
      : ['info', 'No profiles match this query in the selected time range. Remove a label or select a longer range.'],
  ]);
}

function hiddenNotice(response) {
  const text = hiddenText(response);
  const all =
    state.values.nodes === 'all' ? [] : [element('button', { onclick: () => change({ nodes: 'all' }) }, 'Show all')];
  return text && ['info', text, ...all];
}

function pickedNotice() {
  const { profile, span } = state.values;
  return (
    (profile || span) && [
      'info',
      profile ? `Showing a single profile: ${profile}` : `Showing a single span: ${span}`,
      element('button', { onclick: () => change({ profile: '', span: '' }) }, 'Show all profiles'),
    ]
  );
}

function traceNotice({ total }) {
  const { trace } = state.values;
  const none = `Trace ${trace} has no samples of this query and profile type in this time range. A short request may not have been sampled.`;
  return (
    trace && [
      'info',
      total ? `Showing a single trace: ${trace}` : none,
      element('button', { onclick: () => change({ trace: '' }) }, 'Show all traces'),
    ]
  );
}

/**
 * Run the text of the selector field. A trace id is looked up in all services, in a profile type that can have traces.
 */
function run(text) {
  const trace = traceOf(text),
    { type } = state.values;
  if (!trace) return lookAt(text || '{}');
  change({
    query: '{}',
    type: typeOf(services.types, '{}', /^(process_cpu|wall|stalls):/.test(type) ? type : ''),
    trace,
    sel: '',
    profile: '',
    span: '',
    band: '',
  });
}

/** Describe the selected heatmap area and library filter at the graph. A notice above the heatmap would shift it. */
function showChoiceNotices() {
  const { values } = state,
    band = bandOf(values);
  const area = band && [
    'info',
    bandText(band, values.chart, panel.response?.unit),
    element('button', { onclick: () => choosePart(null) }, 'Show all profiles'),
  ];
  showNotices([...(area && panel.response ? [area] : []), ...originsNotices(values, change)], $('graph-notices'));
}

function showLabels(response) {
  labels.show(state.values.query, response);
  const names = [...response.labels.keys()].filter(
    (name) => name !== 'service_name' || serviceOf(state.values.query) === null,
  );
  $('group').replaceChildren(new Option('None', ''), ...names.map((name) => new Option(name, name)));
  choose($('group'), state.values.group);
}

function showLines(response) {
  services.showLines(pointsAfter(response.series, range().from), {
    ...range(),
    step: response.step_ms,
    unit: response.unit,
    inUse: response.in_use,
  });
}

/** Do not offer ranges that exceed the tenant's limits. */
function offerRanges({ length, lookback }) {
  const { from, until } = range();
  $('wider').disabled = 2 * (until - from) > Math.min(length, lookback);
  $('earlier').disabled = from <= nowMs - lookback;
}

function markReleases({ label, releases }) {
  const { values } = state,
    { from, until } = range(),
    { query } = values;
  timeline.mark(releases.map((release) => ({ time: release.first_seen_ms, text: release.value })));
  const address = (release) => diffAddress(releaseComparison(values, nowMs, label, release));
  showReleases($('releases'), { releases, query, length: until - from, address });
}

/** After zooming to a frame, load the small frames below it that the whole graph leaves out. */
async function deepen(flame) {
  const path = flame.zoomed;
  const key = JSON.stringify(path);
  if (
    !path.length ||
    !panel.response?.hidden_nodes ||
    deepened.has(key) ||
    flame.transforms.some(({ kind }) => kind !== 'zoom')
  )
    return;
  if (encodeURIComponent(path.join('')).length > MAX_PATH_CHARS || !hasHidden(flame.graph, follow(flame.graph, path)))
    return;
  deepened.add(key);
  const { response } = panel;
  await loadPart(
    parts.deep,
    '/api/v1/flamegraph',
    { ...graphParameters(state.values, nowMs), call_site: path },
    (deep) => {
      if (panel.response === response && JSON.stringify(flame.zoomed) === key)
        panel.show(response, withSubtree(flame.graph, path, decode(deep)));
    },
  );
}

/** Load the source locations of functions when the user first points at one. Failures are ignored. */
async function showPlaces() {
  const { query, type } = state.values;
  const key = JSON.stringify([query, type, tenant()]);
  if (key === placesKey || !panel.response?.total) return;
  placesKey = key;
  const found = await getPartial('/api/v1/functions', placesParameters(state.values, nowMs)).catch(() => null);
  if (placesKey !== key) return;
  setPlaces(found ?? { files: [], functions: [] });
  panel.table.list.refresh();
}

/** A permalink to the current view or to one of its frames, with absolute times. */
const linkTo = (frame) =>
  location.origin + state.link({ ...(frame && panel.stateOf(frame)), ...fixedTimes(state.values, nowMs) });

/** Actions of the frame menu that the page handles. */
async function act(action, frame) {
  if (action === 'diff') {
    location.assign(diffAddress(comparisonWithBefore(state.values, nowMs, frame?.name ?? '')));
  } else if (action === 'link')
    setText($('status'), (await copyText(linkTo(frame))) ? 'Link copied' : 'Copy failed. Use the address bar.');
  else if (action === 'copied') setText($('status'), 'Copied');
  else if (action === 'not copied') setText($('status'), 'Copy failed. The browser denied clipboard access.');
  else if (action === 'help') $('keys').showModal();
}

/** Select a value, and add it to the list if it is missing. */
function choose(select, value) {
  select.value = value;
  if (select.value !== value) select.append(new Option(value, value, true, true));
}

function controls() {
  const { values } = state;
  listTypes($('type'), byPreference(typesOf(services.types, values.query)), values.type);
  $('query-text').value = values.query;
  choose($('group'), values.group);
  $('chart-kind').value = values.chart;
  $('per-call').ariaPressed = String(values.per === 'call');
  $('per-call').hidden = !values.per && !typesOf(services.types, values.query).some((id) => id.startsWith('calls:'));
  $('refresh-every').value = values.refresh;
  $('refresh-every').disabled = !isRelative(values);
  picker.show(values);
  showCodeSwitch(values, change);
  $('metric-link').textContent = values.metric || 'Plot a metric';
  $('metric-link').href = $('to-graph').href = withParameters(address('/graph'), {
    query: values.metric,
    from: values.from,
    until: values.until,
    sel: values.sel,
    tenant: tenant(),
  });
  $('service-link').hidden = !serviceOf(values.query);
  $('service-link').search = withParameters('', {
    service: serviceOf(values.query),
    from: values.from,
    until: values.until,
    tenant: tenant(),
  });
  labels.show(values.query);
  services.pick(serviceOf(values.query));
  const inner = innerRange(values.sel, range()),
    selected = selectedRange(values.sel);
  for (const chart of [timeline, strip]) chart.select(inner);
  $('inner').hidden = !selected;
  $('inner-text').textContent = selected ? `${inner ? '' : 'Not on the timeline: '}${rangeText(selected)}` : '';
  showChoiceNotices();
  if (values.query) storeMenuQuery(values);
  document.title = `${serviceOf(values.query) || 'Explore'} · phlareweb`;
}

/**
 * Reload the same range relative to the current time.
 * @returns whether it succeeded, for polling
 */
async function refresh() {
  nowMs = serverNow();
  for (const part of ALL) part.forget();
  await load();
  return $('status').dataset.state === 'loaded';
}

function repeatRefresh() {
  refreshing?.stop();
  const seconds = refreshSeconds(state.values);
  refreshing = seconds ? poll(refresh, seconds) : null;
}

const move = (step) => change({ ...movedRange(state.values, serverNow(), step), sel: '' });

const CHANGES = {
  type: () => ({ type: $('type').value, profile: '', span: '', band: '' }),
  group: () => ({ group: $('group').value }),
  'chart-kind': () => ({ chart: $('chart-kind').value, band: '' }),
};
const CLICKS = {
  refresh,
  earlier: () => move(-1),
  later: () => move(1),
  wider: () => move(0),
  'inner-zoom': () => timeline.onzoom(selectedRange(state.values.sel)),
  'inner-clear': () => change({ sel: '', band: '' }),
  'metric-remove': () => change({ metric: '' }),
  'per-call': () => change({ per: state.values.per ? '' : 'call' }),
};
for (const [id, changes] of Object.entries(CHANGES)) $(id).addEventListener('change', () => change(changes()));
for (const [id, act] of Object.entries(CLICKS)) $(id).addEventListener('click', act);
$('query-form').addEventListener('submit', (event) => {
  event.preventDefault();
  run($('query-text').value.trim());
});
$('graph-views').addEventListener('pointermove', showPlaces);
$('refresh-every').addEventListener('change', () => {
  state.set({ refresh: $('refresh-every').value });
  repeatRefresh();
});
addEventListener('popstate', repeatRefresh);
if (refreshSeconds(state.values)) repeatRefresh();
else load();
