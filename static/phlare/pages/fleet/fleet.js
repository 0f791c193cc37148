// The pages about services. The server renders them; this script operates their controls and filters their rows.
import { isReaderBusy, preservePlace } from './reading_place.js';
import { drawCharts } from './service_charts.js';
import { linkMenu } from '../../controls/menu_links.js';
import { RangePicker } from '../../controls/range_picker.js';
import { attachShare } from '../../controls/share.js';
import { $, element } from '../../lib/dom.js';
import { Loader } from '../../lib/loader.js';
import { nameQuery } from '../../lib/requests.js';
import { serverNow } from '../../lib/server_clock.js';
import { rangeError, resolve } from '../../lib/time_range.js';
import { withParameters } from '../../lib/urls.js';

const { from, until } = $('range').dataset;
const isHome = document.body.dataset.page === 'home';
const REFRESH_MS = isHome ? 30_000 : 60_000,
  TIMEOUT_MS = 120_000,
  TYPING_MS = 250;
const urlParameters = () => Object.fromEntries(new URLSearchParams(location.search));
const path = isHome ? document.querySelector('.page-tabs a').pathname : location.pathname; // `/` takes no parameters
const link = (changes) => withParameters(path, { ...urlParameters(), ...changes });
const pageLoader = new Loader($('deferred') ?? $('main'));
let verdictLoader, filterLoader, filterTimer;

function filter({ target }) {
  history.replaceState(null, '', link({ q: target.value }));
  if ($('unlisted')) {
    filterLoader?.cancel();
    clearTimeout(filterTimer);
    filterTimer = setTimeout(loadMatches, TYPING_MS);
    return;
  }
  const words = target.value.toLowerCase().split(/\s+/);
  for (const row of document.querySelectorAll('[data-text]')) {
    const text = row.dataset.text.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  for (const anchor of document.querySelectorAll('thead a'))
    anchor.href = link({ sort: new URLSearchParams(anchor.search).get('sort') });
}

/** Have the server apply the filter, because the table has only the first of many services. */
async function loadMatches() {
  filterLoader = new Loader($('services'), { what: 'Filtering' });
  const page = await filterLoader.run(fetchPage).catch(() => null);
  if (page === undefined) return; // cancelled
  if (!page?.querySelector('#services')) {
    $('unlisted').textContent = 'The filter could not be applied. Try again.';
    return;
  }
  $('services').replaceWith(page.querySelector('#services'));
  $('unlisted').replaceChildren(...(page.querySelector('#unlisted')?.childNodes ?? []));
}

/**
 * Return this page as the server renders it now. Throws if that fails, or if the user has to sign in again. The server
 * stops its work if `signal` aborts, or if the reader leaves.
 */
async function fetchPage(signal, changes) {
  const headers = {},
    onResponse = nameQuery(headers, signal);
  const response = await fetch(link(changes), { headers, redirect: 'error', signal }).finally(onResponse);
  if (!response.ok) throw new Error(`status ${response.status}`);
  return new DOMParser().parseFromString(await response.text(), 'text/html');
}

/** Copy the verdicts of a service's endpoints from one document to another. */
function copyVerdicts(source, target) {
  /** @type {(page: ParentNode) => [string, PageElement][]} */
  const cellsOf = (page) =>
    [...page.querySelectorAll('#endpoints td.remark')].map((cell) => [cell.parentElement.dataset.text, cell]);
  const verdicts = new Map(cellsOf(source));
  for (const [name, cell] of cellsOf(target)) cell.replaceWith(verdicts.get(name)?.cloneNode(true) ?? cell);
}

const lacksVerdicts = (page) => page.querySelector('#since') && page.querySelector('#judged').hidden;

/** Have the server compare the releases. If that fails, the cells keep their links to the Releases tab. */
async function loadVerdicts(isSilent) {
  verdictLoader = new Loader($('judged'), { what: 'Comparing', skeleton: null });
  const page = await verdictLoader.run((signal) => fetchPage(signal, { verdicts: 1 }), isSilent).catch(() => null);
  if (!page?.querySelector('#judged')) return;
  copyVerdicts(page, document);
  $('judged').replaceWith(page.querySelector('#judged'));
}

/** Draw the charts, and load the verdicts unless the page has stored ones. */
function activateContent(isRefresh) {
  const { query } = $('range').dataset;
  linkMenu({ ...range, ...(query && { query, type: '', code: urlParameters().code === 'all' ? '' : 'own' }) });
  // A selected bump is compared with the time before it, unless the user has chosen another baseline that is no
  // release.
  drawCharts((chosen) =>
    location.assign(
      link({
        ...chosen,
        baseline: urlParameters().baseline?.startsWith('@') ? urlParameters().baseline : '@before',
        release: '',
      }),
    ),
  );
  verdictLoader?.cancel();
  if (lacksVerdicts(document)) loadVerdicts(isRefresh);
  $('filter')?.addEventListener('input', filter);
}

/** Replace the heading, its controls and the content. */
function show(page, isRefresh) {
  preservePlace(() => {
    const content = 'main > :not(.page-head, #outdated, template, dialog)',
      controls = '.page-head .controls > :is(label, a)';
    for (const old of document.querySelectorAll(`${content}, ${controls}`)) old.remove();
    $('outdated').after(...page.querySelectorAll(content));
    document.querySelector('.page-head .controls').prepend(...page.querySelectorAll(controls));
    document.querySelector('h1').replaceWith(page.querySelector('h1'));
    activateContent(isRefresh);
  });
}

/** Load the figures of a long range, which the server has left out of the page. */
async function loadDeferred() {
  const status = $('deferred').firstElementChild;
  status.textContent = 'Loading this time range…';
  const page = await pageLoader.run(fetchPage).catch(() => null);
  if (!page) {
    const problem = page === null ? 'This time range could not be loaded. ' : 'Loading cancelled. ';
    status.replaceChildren(problem, element('button', { onclick: loadDeferred }, 'Try again'));
    return;
  }
  document.title = page.title;
  $('range').dataset.query = page.querySelector('#range').dataset.query;
  document.querySelector('.page-head nav')?.replaceWith(page.querySelector('.page-head nav'));
  show(page, false);
  showTarget();
  if (location.hash) $(location.hash.slice(1))?.scrollIntoView({ block: 'nearest' });
}

/** Show new figures, unless a request is still running. If the server is unreachable, say that they are old. */
async function refresh() {
  if (document.hidden || $('deferred') || pageLoader.controller) return;
  const timer = setTimeout(() => pageLoader.cancel(), TIMEOUT_MS);
  const page = await pageLoader.run(fetchPage, true).catch(() => null);
  clearTimeout(timer);
  $('outdated').hidden = Boolean(page);
  if (!page || isReaderBusy()) return;
  if (lacksVerdicts(page) && page.querySelector('h1').textContent === document.querySelector('h1').textContent)
    copyVerdicts(document, page);
  show(page, true);
}

function showTarget() {
  if (location.hash) $(location.hash.slice(1))?.focus();
}

const range = rangeError({ from, until }, serverNow()) ? { from: 'now-1h', until: 'now' } : { from, until };
new RangePicker($('range'), $('range-panel'), { onrange: (chosen) => location.assign(link(chosen)) }).show(range);
activateContent(false);
if ($('deferred')) loadDeferred();
// The server has rounded the range, and read it before this page arrived.
if ($('share'))
  attachShare(
    $('share'),
    () => location.origin + link(resolve({ ...range, ...$('shown-range')?.dataset }, serverNow())),
  );
$('main').addEventListener('change', (event) => {
  const target = /** @type {PageElement} */ (event.target);
  if (target.matches('.page-head select')) location.assign(`${link({ [target.name]: target.value })}#${target.id}`);
});
addEventListener('pagehide', () => $('deferred') && pageLoader.cancel());
// Back restores the page as it was left: with the changed selection, and without the figures that were still loading.
addEventListener('pageshow', ({ persisted }) => {
  if (persisted && $('deferred')) loadDeferred();
  for (const option of document.querySelectorAll('main option')) option.selected = option.defaultSelected;
});
showTarget();
if (isHome || (until === 'now' && ['service', 'endpoint', 'incidents'].includes(document.body.dataset.page))) {
  setInterval(refresh, REFRESH_MS);
  document.addEventListener('visibilitychange', refresh);
}
