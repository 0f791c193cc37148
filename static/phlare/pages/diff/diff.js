// The diff page: compares two queries. Its state is in the URL, with the parameter names of /api/v1/diff.
import { comparisonIn, defaultComparison } from './default_comparison.js';
import { Cause } from './diff_cause.js';
import { listLabels } from './diff_labels.js';
import {
  FIELDS,
  NAME_OF,
  PRESETS,
  SIDES,
  TIMES,
  comparedAs,
  rangeError,
  exploreParameters,
  resolveTimes,
  compareLabelValues,
  parseTimeField,
  formatTimeField,
  sideParameters,
  splitAt,
  swapSides,
  mirrorChanges,
} from './diff_sides.js';
import { DiffTimeline } from './diff_timeline.js';
import { storeMenuQuery } from '../../controls/menu_links.js';
import { attachShare } from '../../controls/share.js';
import { offerSkipLink } from '../../controls/skip_link.js';
import { functionRows } from '../../flame/diff_data.js';
import { decode, functions } from '../../flame/flame_data.js';
import { copyText } from '../../lib/clipboard.js';
import { $, element, setText } from '../../lib/dom.js';
import { formatCount, exact, percent, quantity } from '../../lib/format.js';
import { Loader } from '../../lib/loader.js';
import { queryBounds } from '../../lib/longest_range.js';
import { showFieldError, failure, showNotices, showStatus } from '../../lib/notices.js';
import { getJson, getPartial } from '../../lib/requests.js';
import { PageState } from '../../lib/state.js';
import { clock, parseTime, noTime } from '../../lib/time_range.js';
import { tenant, withParameters } from '../../lib/urls.js';
import {
  ALL_ORIGINS,
  offerOrigins,
  originsNotices,
  originsOf,
  originsText,
  showCodeSwitch,
  sourceNote,
} from '../../query/origins.js';
import { listTypes } from '../../query/profile_types.js';
import { missingNotice, preferredType, queryOf, staleText } from '../../query/query_data.js';
import { DiffView, VIEW_DEFAULTS, searchBySlash } from '../../views/diff_view.js';
import { FunctionPanel } from '../../views/function_panel.js';

const FIRST_NODES = 16384;
const ALL_NODES = 1048576;
const TABLE_ROWS = 10000; // the most that the API lists
const FAR_MS = 12 * 3600_000;
const DEFAULTS = {
  type: '',
  left_query: '{}',
  left_from: 'now-1h',
  left_until: 'now-30m',
  right_query: '{}',
  right_from: 'now-30m',
  right_until: 'now',
  from: 'now-1h',
  until: 'now',
  sync: '',
  ...VIEW_DEFAULTS,
  ...ALL_ORIGINS,
  mode: '', // by profile type
  query: '', // set by links from the explore page, to compare the halves of their range
};
/** Profile types of memory in use. They are compared in bytes by default, because shares hide a leak. */
const IN_USE = /^[^:]*:(in[-_]?use|live|heap[-_](live|space)|space)[^:]*:bytes:/i;
/** A URL defines a comparison if it sets at least one of these parameters. */
const COMPARED = ['type', ...FIELDS];

const form = $('sides');
const presets = [...form.querySelectorAll('[data-preset]')];
const state = new PageState(DEFAULTS, () => load());
let maxNodes = FIRST_NODES;
let current = null; // the state that is shown, with absolute times
let notices = {}; // by part of the page
let isInitialised = false;
let shownAt = 0; // when the shown data was loaded; 0 = nothing is shown

const panel = new FunctionPanel(state, (action, frame) => view.act(action, frame));
const view = new DiffView($('view'), panel, {
  onset: (changes) => state.set(changes, { replace: 'q' in changes }),
  onneed: () => loadTable(),
  onlink: async (q) =>
    setText($('status'), (await copyText(linkTo({ q }))) ? 'Link copied' : 'Copy failed. Use the address bar.'),
});
const cause = new Cause(
  $('cause'),
  (found) => view.judge(found),
  (name) => panel.open(name),
);
const timeline = new DiffTimeline($('timeline'), {
  onselect: (from, until) =>
    go({
      ...timesOf(state.values),
      ...withLinkedSide({ [`${draggedSide()}_from`]: String(from), [`${draggedSide()}_until`]: String(until) }),
    }),
  onsplit: (cutMs) => split(() => cutMs),
});
const loaders = {
  types: new Loader($('view'), { what: 'Loading profile types', skeleton: null }),
  view: new Loader($('view'), { what: 'Comparing', skeleton: null }),
  timeline: new Loader($('timeline'), { what: 'Loading the timeline', skeleton: null }),
  table: new Loader($('view').querySelector('.diff-table'), { what: 'Loading functions', skeleton: null }),
};
offerSkipLink($('view'));

/** Resolve the relative times of a state, so that a timeline selection or shared link does not drift with the clock. */
function timesOf(values) {
  const resolved = resolveTimes(values, Date.now());
  return Object.fromEntries(TIMES.map((name) => [name, resolved[name]]));
}

/** A link to the current view, with some values changed. */
const linkTo = (changes) => location.origin + state.link({ ...timesOf(current ?? state.values), ...changes });

const draggedSide = () => form.elements.dragged.value;
const withLinkedSide = (changes) => (state.values.sync ? mirrorChanges(state.values, changes, Date.now()) : changes);

/** Change the state and load. */
function go(changes) {
  state.set(changes);
  maxNodes = FIRST_NODES;
  load();
}

/** The profiles of one side, for the function panel. */
function sideOf(resolved, side) {
  const parameters = {
    ...rangeOf(resolved, side),
    query: resolved[`${side}_query`],
    profile_type: resolved.type,
    ...originsOf(resolved),
    max_nodes: maxNodes,
  };
  return { parameters, note: sourceNote(resolved) };
}

/** Compare the time before and after a point of the timeline. */
function split(cutOf) {
  const now = Date.now();
  const { from, until } = outer(resolveTimes(state.values, now));
  go(splitAt({ ...state.values, from: String(from), until: String(until) }, cutOf({ from, until }), now));
}

function setNotices(part, list) {
  notices = { ...notices, [part]: list };
  showNotices(Object.values(notices).flat());
}

/** `shown` is the state that the "Open A" and "Open B" links open. */
function fillForm(shown = state.values) {
  const { values } = state;
  for (const side of SIDES) {
    const query = form.elements[`${side}_query`];
    query.value = values[`${side}_query`];
    query.scrollLeft = query.scrollWidth; // the sides usually differ in their last matcher
    for (const edge of ['from', 'until'])
      form.elements[`${side}_${edge}`].value = formatTimeField(values[`${side}_${edge}`]);
    $(`${side}-open`).href = withParameters($('pages').dataset.explore, exploreParameters(shown, side));
  }
  form.elements.sync.checked = Boolean(values.sync);
  const mode = values.mode || (IN_USE.test(values.type) ? 'absolute' : 'share');
  view.set({ ...Object.fromEntries(Object.keys(VIEW_DEFAULTS).map((name) => [name, values[name]])), mode });
}

/** The state change that a preset button applies to both sides. */
const before = (button) => PRESETS[button.dataset.preset](state.values, Date.now());

/** Do not offer presets that exceed the tenant's maximum lookback. */
function offerPresets({ lookback }) {
  const now = Date.now();
  for (const button of presets) button.hidden = parseTime(before(button).left_from, now) < now - lookback;
}

/** Load all data of the current state. */
async function load() {
  updateLabels();
  fillForm();
  notices = {};
  cause.forget();
  const wrong = rangeError(state.values, Date.now());
  if (wrong) {
    setNotices('form', [['bad', wrong]]);
    showStatus('failed');
    return;
  }
  setNotices('form', originsNotices(state.values, go));
  showCodeSwitch(state.values, go);
  showStatus('loading');
  try {
    if (!isInitialised && (await chooseComparison()) === undefined) {
      showCancelled();
      return;
    }
    isInitialised = true;
    const resolved = resolveTimes(state.values, Date.now());
    // A URL with a profile type need not wait for the list.
    /** @type {string[] | Promise<string[]> | null} */
    let types = state.values.type ? null : await listTypesIn(resolved);
    if (!types && !state.values.type) return;
    current = { ...resolved, type: state.values.type };
    fillForm(current);
    if (current.type) {
      storeMenuQuery({ ...comparedAs(state.values, Date.now()), code: state.values.code });
      const graph = loadGraph(current);
      loadTimeline(current);
      types ??= listTypesIn(resolved);
      await graph;
    }
    if ((await types)?.length === 0) showNothing();
    else queryBounds().then(offerPresets);
  } catch (error) {
    setNotices('view', [failure(`${staleNote()} Could not compare A and B`.trim(), error, load)]);
    if (shownAt) showStatus('stale', `Stale · data from ${clock(shownAt)}`);
    else showStatus('failed');
  }
}

/**
 * List the profile types of both sides, and select one if the URL has none.
 * @returns their IDs, or undefined if unknown
 */
async function listTypesIn(resolved) {
  const { type } = state.values;
  if (!form.elements.type.value) listTypes(form.elements.type, [], type);
  const fetchTypes = (signal) =>
    Promise.all(SIDES.map((side) => getPartial('/api/v1/profile-types', rangeOf(resolved, side), signal)));
  const pending = loaders.types.run(fetchTypes, Boolean(type));
  const responses = await (type ? pending.catch(() => undefined) : pending); // the graph reports the error
  if (!responses) {
    if (!type && !loaders.types.controller) showCancelled();
    return undefined;
  }
  const ids = [...new Set(responses.flatMap(({ profile_types: found }) => found.map((listed) => listed.id)))].sort();
  if (!type && ids.length) state.set({ type: preferredType(ids) }, { replace: true });
  listTypes(form.elements.type, ids, state.values.type);
  return ids;
}

/**
 * Choose a comparison with data on both sides, unless the URL defines one.
 * @returns undefined when that was cancelled
 */
async function chooseComparison() {
  const parameters = new URLSearchParams(location.search);
  const { values } = state;
  if (!values.query && COMPARED.some((name) => parameters.has(name))) return null;
  const chosen = await loaders.view.run((signal) =>
    values.query ? comparisonIn(values, Date.now(), signal) : defaultComparison(Date.now(), signal),
  );
  if (!chosen) return chosen;
  state.set({ ...chosen.state, query: '' }, { replace: true });
  setNotices('choice', [['info', chosen.notice]]);
  return chosen;
}

/** Show that loading was cancelled, unless a newer request replaced it. */
function showCancelled() {
  if (loaders.view.controller) return;
  showStatus('cancelled');
  const [kind, text, ...more] = loaders.view.cancelledNotice(load);
  setNotices('view', [[kind, `${text}${staleNote()}`, ...more]]);
}

/** A note on the age of data that is still shown. */
const staleNote = () => (shownAt ? ` ${staleText(shownAt)}` : '');

const rangeOf = (resolved, side) => ({
  from: Number(resolved[`${side}_from`]),
  until: Number(resolved[`${side}_until`]),
});

const bands = (resolved) => SIDES.map((side) => Object.values(rangeOf(resolved, side)));

/** The range of the timeline: at least both sides. */
function outer(resolved) {
  const times = TIMES.map((name) => Number(resolved[name])).filter(Boolean);
  return { from: Math.min(...times), until: Math.max(...times) };
}

async function loadGraph(resolved) {
  const response = await loaders.view.run((signal) =>
    getPartial('/api/v1/diff', { ...sideParameters(resolved), ...originsOf(resolved), max_nodes: maxNodes }, signal),
  );
  if (!response) {
    showCancelled();
    return;
  }
  $('view').hidden = $('report').hidden = false;
  $('report').search = withParameters('', { ...sideParameters(resolved), focus: resolved.focus, tenant: tenant() });
  for (const side of SIDES) {
    const value = response[`${side}_total`];
    $(`${side}-total`).textContent = quantity(value, response.unit);
    $(`${side}-total`).title = exact(value, response.unit);
  }
  $('profiles').textContent = formatCount(response.profiles, 'profile');
  const graph = decode(response);
  setNotices('view', [
    ...partialNotice(response),
    ...truncationNotice(graph),
    ...SIDES.flatMap((side) => emptySideNotice(side, response)),
  ]);
  view.show({
    graph,
    unit: response.unit,
    sides: SIDES.map((side) => sideOf(resolved, side)),
    isTruncated: isCut(graph),
    rows: isCut(graph) ? null : functionRows(functions(graph)),
  });
  shownAt = Date.now();
  showStatus('loaded', `Updated ${clock(shownAt)}`);
  // The summary covers all functions, so it would not match a filtered graph.
  if (response.left_total && response.right_total && !originsText(resolved)) cause.load(sideParameters(resolved));
}

async function loadTable() {
  const resolved = current;
  try {
    const response = await loaders.table.run((signal) =>
      getPartial(
        '/api/v1/diff/top',
        { ...sideParameters(resolved), ...originsOf(resolved), limit: TABLE_ROWS },
        signal,
      ),
    );
    if (!response || resolved !== current) return;
    view.fill(response.functions, response.count);
    setNotices('table', partialNotice(response));
  } catch (error) {
    setNotices('table', [failure('Could not load functions', error, loadTable)]);
  }
}

async function loadTimeline(resolved) {
  const range = outer(resolved);
  // Ranges that are far apart are loaded separately, because the length of a query is limited.
  const isFar = range.until - range.from > FAR_MS;
  const sides = resolved.left_query === resolved.right_query && !isFar ? ['right'] : SIDES;
  const fetchSide = (side, signal) =>
    getPartial(
      '/api/v1/timeline',
      {
        ...(isFar ? rangeOf(resolved, side) : range),
        query: resolved[`${side}_query`],
        profile_type: resolved.type,
      },
      signal,
    );
  try {
    const responses = await loaders.timeline.run((signal) => Promise.all(sides.map((side) => fetchSide(side, signal))));
    if (!responses) return;
    const lines = responses.map(({ series }) =>
      (series[0]?.timestamps_ms ?? []).map((time, at) => [time, series[0].values[at]]),
    );
    timeline.set({ lines, bands: bands(resolved), ...range, unit: responses[0].unit });
  } catch (error) {
    setNotices('timeline', [failure('Could not load the timeline', error, () => loadTimeline(resolved))]);
  }
}

const partialNotice = (response) => [missingNotice([response], load)].filter(Boolean);

/** Whether the server grouped small frames as "other" under each parent. */
const isCut = ({ count, names }) => count >= maxNodes && names.includes('other');

function truncationNotice(graph) {
  if (!isCut(graph)) return [];
  const { count, names, name, total } = graph,
    other = names.indexOf('other');
  const hidden = total.reduce((sum, value, node) => (name[node] === other ? sum + value : sum), 0);
  const all = element(
    'button',
    {
      onclick: () => {
        maxNodes = ALL_NODES;
        load();
      },
    },
    'Show all',
  );
  return [
    [
      'info',
      `Limited to ${formatCount(count, 'frame')}. Smaller frames (${percent(hidden / (total[0] || 1))} of total) are grouped as "other".`,
      ...(maxNodes < ALL_NODES ? [all] : []),
    ],
  ];
}

/** A notice for a side without data, with a suggestion. */
function emptySideNotice(side, response) {
  if (response[`${side}_total`]) return [];
  const other = SIDES.find((candidate) => candidate !== side);
  const help =
    state.values[`${side}_query`] !== state.values[`${other}_query`] && response[`${other}_total`]
      ? [
          element(
            'button',
            { onclick: () => go({ [`${side}_query`]: state.values[`${other}_query`] }) },
            `Use the labels of ${NAME_OF[other]}`,
          ),
        ]
      : [];
  const [from, until] = ['from', 'until'].map((edge) => formatTimeField(state.values[`${side}_${edge}`]));
  return [
    [
      'warn',
      `No data for ${NAME_OF[side]}: no profiles match ${state.values[`${side}_query`]} from ${from} to ${until}.`,
      ...help,
    ],
  ];
}

function showNothing() {
  shownAt = 0;
  $('view').hidden = true;
  panel.show(null);
  for (const side of SIDES) $(`${side}-total`).textContent = '';
  $('profiles').textContent = '';
  timeline.set({ lines: [[], []], bands: bands(current), ...outer(current), unit: '' });
  setNotices('view', [
    [
      'info',
      'No profiles in either time range. Select longer ranges, or push a profile.',
      element('a', { class: 'button', href: $('pages').dataset.start }, 'Get started'),
    ],
  ]);
  showStatus('empty');
}

async function listServices() {
  const { names } = await getJson('/api/v1/labels/service_name/values', { parameters: { from: 'now-6h' } }).catch(
    () => ({ names: [] }),
  );
  $('services').replaceChildren(...names.map((name) => element('option', { value: queryOf(name) })));
}

form.addEventListener('submit', (event) => {
  event.preventDefault();
  const changes = {};
  for (const side of SIDES) {
    const query = form.elements[`${side}_query`].value.trim() || '{}';
    if (query !== state.values[`${side}_query`]) changes[`${side}_query`] = query;
    for (const edge of ['from', 'until']) {
      const name = `${side}_${edge}`,
        written = form.elements[name].value;
      if (written === formatTimeField(state.values[name])) continue;
      changes[name] = parseTimeField(written);
      if (!changes[name]) {
        showFieldError(form.elements[name], noTime(written, NAME_OF[side]));
        return;
      }
    }
  }
  go(withLinkedSide(changes));
});
form.elements.type.addEventListener('change', () => go({ type: form.elements.type.value }));
form.elements.sync.addEventListener('change', () => state.set({ sync: form.elements.sync.checked ? 'on' : '' }));
for (const button of presets)
  button.addEventListener('click', () => {
    const query = form.elements.right_query.value.trim() || '{}'; // it may have been typed, but not yet submitted
    go({ ...before(button), left_query: query, right_query: query });
  });
$('swap').addEventListener('click', () => go(swapSides(state.values)));
$('halve').addEventListener('click', () => split(({ from, until }) => (from + until) / 2));
const updateLabels = listLabels(form, $('label-details'), {
  selection: () => ({
    ...rangeOf(resolveTimes(state.values, Date.now()), 'right'),
    query: state.values.right_query,
    profile_type: state.values.type,
  }),
  onnotices: (list) => setNotices('labels', list),
});
$('label-compare').addEventListener('click', () =>
  go(
    compareLabelValues(
      state.values,
      form.elements.label.value,
      form.elements.left_value.value,
      form.elements.right_value.value,
    ),
  ),
);
attachShare($('share'), () => linkTo({}));
offerOrigins($('origins'), {
  state,
  change: go,
  tableRequest: () => ['/api/v1/diff/top', sideParameters(current ?? state.values)],
});
searchBySlash();
form.addEventListener('focusin', listServices, { once: true });
load();
