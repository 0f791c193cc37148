// The explore page. Its state is in the URL; each part loads its own data, and only when its parameters change.
import { ChartPanel } from './chart_panel.js';
import {
  DEFAULTS,
  aroundSelection,
  comparison,
  comparisonWithBefore,
  fixedTimes,
  graphParameters,
  linesParameters,
  rangeOf,
  refreshSeconds,
  servicesParameters,
  topParameters,
} from './explore_query.js';
import { exportMenu } from './export_menu.js';
import { FrameDetails } from './frame_details.js';
import { choiceNotices, graphNotices } from './graph_notices.js';
import { GraphPanel } from './graph_panel.js';
import { PageParts } from './page_parts.js';
import { withinCalls } from './per_call.js';
import { QueryControls } from './query_controls.js';
import { firstWithData } from './recent_data.js';
import { ServiceList } from './services.js';
import { storeMenuQuery } from '../../controls/menu_links.js';
import { attachShare } from '../../controls/share.js';
import { offerSkipLink } from '../../controls/skip_link.js';
import { explainWidth } from '../../flame/width_hint.js';
import { copyText } from '../../lib/clipboard.js';
import { $, setText } from '../../lib/dom.js';
import { failure, showNotices } from '../../lib/notices.js';
import { onDemand } from '../../lib/on_demand.js';
import { poll } from '../../lib/poller.js';
import { getJson } from '../../lib/requests.js';
import { serverNow } from '../../lib/server_clock.js';
import { PageState } from '../../lib/state.js';
import { clock, rangeError } from '../../lib/time_range.js';
import { tenant, withParameters } from '../../lib/urls.js';
import { offerOrigins, sourceNote } from '../../query/origins.js';
import { initialCode, initialState, queryOf, serviceOf, servicesOf, typeOf, typesOf } from '../../query/query_data.js';

const state = new PageState(DEFAULTS, load);
/**
 * What the page's components share: its state, and the ways to change it.
 * @typedef {typeof page} ExplorePage
 */
const page = {
  state,
  /** The time to which a relative range refers. It stands still until a refresh, so that all parts show one range. */
  nowMs: serverNow(),
  /** @returns {{from: number, until: number}} */
  range: () => rangeOf(state.values, page.nowMs),
  /** @returns {string[]} the profile types of the query's service */
  types: () => typesOf(services.types, state.values.query),
  diffAddress: (values) => withParameters($('page').dataset.diff, { ...values, tenant: tenant() }),
  change,
  choosePart,
  lookAt,
  load,
  refresh,
};
const parts = new PageParts(page);
state.set(aroundSelection(state.values, page.nowMs), { replace: true });
// A trace crosses services.
if (state.values.trace && !state.values.query) state.set({ query: '{}' }, { replace: true });
const isComplete = () => Boolean(state.values.query && state.values.type);
const currentGraph = () => graphParameters(state.values, page.nowMs);
// Requested early, because building the page takes as long as the response. load() uses the results and reports errors.
if (!refreshSeconds(state.values) && !rangeError(state.values, page.nowMs)) {
  if (isComplete() && !state.values.per) parts.graph.load('/api/v1/flamegraph', currentGraph()).catch(() => {});
  parts.services.load('/api/v1/series', servicesParameters(state.values, page.nowMs)).catch(() => {});
}
let refreshing = null;

const services = new ServiceList($('services'), $('service-filter'), $('service'), {
  onpick: (name) => lookAt(queryOf(name), { group: '', profile: '', span: '', band: '', columns: [] }),
});
const controls = new QueryControls(page, parts);
const chart = new ChartPanel(page, parts);
const details = new FrameDetails(page, parts);
const sideBySide = onDemand(
  'sideBySide',
  ({ SideBySide }) =>
    new SideBySide($('across'), {
      state,
      onselect: (name) => panel.function.open(name),
      graphIn: (host, onframe) => panel.graphIn(host, onframe),
      difference: (a, b) => page.diffAddress(comparison(state.values, page.nowMs, a, b)),
    }),
);
const panel = new GraphPanel(state, {
  onsteps: (flame) => details.deepen(panel, flame),
  onaction: act,
  wantsTop: () => parts.top.response?.functions,
  side: () => ({ parameters: withinCalls(currentGraph(), panel.response.basis), note: sourceNote(state.values) }),
  onacross: () =>
    sideBySide().then(
      (view) => view.show(currentGraph()),
      (error) => parts.setNotices('across', [failure('Could not open the view', error)]),
    ),
});
offerOrigins($('origins'), {
  state,
  change,
  tableRequest: () => ['/api/v1/top', topParameters(state.values, page.nowMs)],
});
explainWidth($('flame'));
offerSkipLink($('graph-views'));
attachShare($('share'), () => linkTo(null));
exportMenu($('export'), {
  shown: () => panel.response && { parameters: parts.graph.parameters, flame: panel.flame, facts: panel.facts() },
  hasPicture: () => state.values.view !== 'across',
  onfail: (error) => parts.setNotices('export', [failure('Export failed', error)]),
});

function change(changes) {
  parts.notices.delete('export');
  state.set(changes);
  load();
}

/**
 * Select an area of the heatmap, or all profiles for null. Times are resolved, because the cells would otherwise move.
 */
function choosePart(part) {
  change({ ...(part && fixedTimes(state.values, page.nowMs)), sel: '', band: '', profile: '', span: '', ...part });
}

/** Show another query, with `preferredType` if the query's service has that profile type. */
function lookAt(query, changes = {}, preferredType = state.values.type) {
  change({ query, type: typeOf(services.types, query, preferredType), ...changes });
}

/** Update the page from the state in its URL. A part is reloaded only if its parameters changed. */
async function load() {
  const { values } = state;
  showState();
  const rangeProblem = rangeError(values, page.nowMs);
  parts.setNotices('range', [rangeProblem && ['bad', rangeProblem]]);
  if (rangeProblem) {
    for (const id of ['services', 'chart', 'graph-views']) $(id).classList.remove('skeleton');
    parts.setStatus('failed');
    return;
  }
  parts.setStatus('loading');
  const loadGraph = () => parts.load(parts.graph, '/api/v1/flamegraph', currentGraph(), showGraph);
  let graphRequest = isComplete() ? loadGraph() : null; // does not depend on the list of services, so it starts first
  const listRequest = parts.load(
    parts.services,
    '/api/v1/series',
    servicesParameters(values, page.nowMs),
    showServices,
  );
  if (!graphRequest) {
    if (!(await listRequest)) return;
    if (!chooseInitial()) {
      if (!(await openRecent(values))) showUpdated();
      return;
    }
    graphRequest = loadGraph();
  }
  const [serviceList, graph, timeline] = await Promise.all([listRequest, graphRequest, chart.load()]);
  if (!values.query && graph?.profiles === 0 && (await openRecent(values))) return;
  if (serviceList && graph && timeline) {
    showUpdated();
    $('page').dataset.state = 'loaded';
  } else if (parts.status === 'loading' && !parts.graph.controller && !parts.calls.controller)
    parts.setStatus('cancelled');
  if (!graph) return;
  controls.loadLabels();
  parts.load(parts.lines, '/api/v1/timeline', linesParameters(state.values, page.nowMs), (response) =>
    services.showLines(response, page.range()),
  );
  chart.loadReleases();
  controls.limitRanges();
}

const showUpdated = () => parts.setStatus('loaded', `Updated ${clock(Date.now())}`);
const showChoiceNotices = () => showNotices(choiceNotices(page, panel.response), $('graph-notices'));

/** Update everything that depends only on the state in the URL and on the list of services. */
function showState() {
  const { values } = state;
  controls.show();
  services.pick(serviceOf(values.query));
  chart.showSelection();
  showChoiceNotices();
  if (values.query) storeMenuQuery(values);
  document.title = `${serviceOf(values.query) || 'Explore'} · phlareweb`;
}

/**
 * Select the initial service and profile type.
 * @returns whether there is any data
 */
function chooseInitial() {
  const first = initialState(state.values, services.types, services.favourites);
  if (first)
    state.set({ ...first, code: initialCode(state.values, typesOf(services.types, first.query)) }, { replace: true });
  showState();
  return Boolean(first);
}

/**
 * If the first service has no data, open a service with data. Searches the last day if the URL has no range.
 * @returns whether the page state changed
 */
async function openRecent({ type, from, until }) {
  const { values } = state;
  for (const start of from === DEFAULTS.from ? [from, 'now-24h'] : [from]) {
    const recent = await firstWithData(rangeOf({ from: start, until }, page.nowMs), services.favourites, type).catch(
      () => null,
    );
    if (values !== state.values) return true; // the user changed the state meanwhile
    if (!recent) continue;
    state.set({ ...recent, from: start }, { replace: true });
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
  showState();
}

/** Without profiles, link to the metrics page if the range has metrics. Failures are ignored. */
async function offerMetrics() {
  const { from, until } = page.range(),
    parameters = { start: from / 1000, end: until / 1000 };
  const { data } = await getJson('/prometheus/api/v1/label/__name__/values', { parameters }).catch(() => ({
    data: [],
  }));
  $('only-metrics').hidden = data.every((name) => name.startsWith('profile_'));
}

function showGraph(response) {
  if (response !== panel.response) {
    // These belong to the previous graph.
    details.deepened.clear();
    for (const part of [parts.top, parts.deep]) {
      part.response = null;
      part.error = null;
    }
    panel.show(response);
    // After it is painted.
    if (!parts.shownAtMs) requestAnimationFrame(() => setTimeout(() => performance.mark('phlare-first-graph')));
    parts.shownAtMs = Date.now();
    if (response.hidden_nodes)
      parts.load(parts.top, '/api/v1/top', topParameters(state.values, page.nowMs), () => panel.relist());
  } else panel.restore();
  $('facts').textContent = panel.facts();
  showChoiceNotices();
  parts.setNotices('facts', graphNotices(page, response));
}

/** A permalink to the current view or to one of its frames, with absolute times. */
const linkTo = (frame) =>
  location.origin + state.link({ ...(frame && panel.stateOf(frame)), ...fixedTimes(state.values, page.nowMs) });

/** Actions of the frame menu that the page handles. */
async function act(action, frame) {
  if (action === 'diff') {
    location.assign(page.diffAddress(comparisonWithBefore(state.values, page.nowMs, frame?.name ?? '')));
  } else if (action === 'link')
    setText($('status'), (await copyText(linkTo(frame))) ? 'Link copied' : 'Copy failed. Use the address bar.');
  else if (action === 'copied') setText($('status'), 'Copied');
  else if (action === 'not copied') setText($('status'), 'Copy failed. The browser denied clipboard access.');
  else if (action === 'help') $('keys').showModal();
}

/**
 * Reload the same range relative to the current time.
 * @returns whether it succeeded, for polling
 */
async function refresh() {
  page.nowMs = serverNow();
  for (const part of parts.all) part.forget();
  await load();
  return parts.status === 'loaded';
}

function repeatRefresh() {
  refreshing?.stop();
  const seconds = refreshSeconds(state.values);
  refreshing = seconds ? poll(refresh, seconds) : null;
}

$('refresh').addEventListener('click', refresh);
$('graph-views').addEventListener('pointermove', () => details.showPlaces(panel));
$('refresh-every').addEventListener('change', () => {
  state.set({ refresh: $('refresh-every').value });
  repeatRefresh();
});
addEventListener('popstate', repeatRefresh);
if (refreshSeconds(state.values)) repeatRefresh();
else load();
