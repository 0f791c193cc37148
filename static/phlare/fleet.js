// The pages about services. The server renders them; this script operates their controls and filters their rows.
import { linkMenu } from './menu_links.js';
import { $, withParameters } from './page.js';
import { RangePicker } from './range_picker.js';
import { isReaderBusy, keepPlace } from './reading_place.js';
import { serverNow } from './server_clock.js';
import { drawCharts } from './service_charts.js';
import { shares } from './share.js';
import { rangeError, resolve } from './time_range.js';

const { from, until, query } = $('range').dataset;
const isHome = document.body.dataset.page === 'home';
// A service's page also compares releases, which costs the server more.
const REFRESH_MS = isHome ? 30_000 : 60_000, TIMEOUT_MS = 120_000;
const given = () => Object.fromEntries(new URLSearchParams(location.search));
const path = isHome ? document.querySelector('.page-tabs a').pathname : location.pathname; // `/` takes no parameters
const link = (changes) => withParameters(path, { ...given(), ...changes });
let shown; // the absolute range of the content

function filter({ target }) {
  const words = target.value.toLowerCase().split(/\s+/);
  for (const row of document.querySelectorAll('[data-text]')) {
    const text = row.dataset.text.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  history.replaceState(null, '', link({ q: target.value }));
  for (const one of document.querySelectorAll('thead a')) one.href = link({ sort: new URLSearchParams(one.search).get('sort') });
}

/** Return this page as the server renders it now. Throws if that fails, or if the user has to sign in again. */
async function fetchPage(changes) {
  const response = await fetch(link(changes), { redirect: 'error', signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(`status ${response.status}`);
  return new DOMParser().parseFromString(await response.text(), 'text/html');
}

/** Copy the verdicts of a service's endpoints from one document to another. */
function copyVerdicts(source, target) {
  const cellsOf = (page) => [...page.querySelectorAll('#endpoints td.remark')].map((cell) => [cell.parentNode.dataset.text, cell]);
  const verdicts = new Map(cellsOf(source));
  for (const [name, cell] of cellsOf(target)) cell.replaceWith(verdicts.get(name)?.cloneNode(true) ?? cell);
}

/** Draw the charts and load the verdicts. If that fails, their cells keep their links to the Releases tab. */
function activateContent() {
  linkMenu({ ...range, ...(query && { query, type: '', code: given().code === 'all' ? '' : 'own' }) });
  // A selected bump is compared with the time before it, unless the user has chosen another baseline that is no release.
  drawCharts((chosen) => location.assign(link({ ...chosen, baseline: given().baseline?.startsWith('@') ? given().baseline : '@before', release: '' })));
  if ($('since')) fetchPage({ verdicts: 1 }).then((page) => copyVerdicts(page, document), () => {});
  $('filter')?.addEventListener('input', filter);
  shown = resolve(range, serverNow());
}

/** Replace the heading, the choice of releases and the content. If the server is unreachable, say that they are old. */
async function refresh() {
  if (document.hidden) return;
  const page = await fetchPage().catch(() => null);
  $('outdated').hidden = Boolean(page);
  if (!page || isReaderBusy()) return;
  if (page.querySelector('h1').textContent === document.querySelector('h1').textContent) copyVerdicts(document, page);
  keepPlace(() => {
    const content = 'main > :not(.page-head, #outdated, template, dialog)', choices = '.page-head label:has(select)';
    for (const element of document.querySelectorAll(`${content}, ${choices}`)) element.remove();
    $('outdated').after(...page.querySelectorAll(content));
    document.querySelector('.page-head .controls').prepend(...page.querySelectorAll(choices));
    document.querySelector('h1').replaceWith(page.querySelector('h1'));
    activateContent();
  });
}

const range = rangeError({ from, until }, serverNow()) ? { from: 'now-1h', until: 'now' } : { from, until };
new RangePicker($('range'), $('range-panel'), { onrange: (chosen) => location.assign(link(chosen)) }).show(range);
activateContent();
if ($('share')) shares($('share'), () => location.origin + link(shown));
$('main').addEventListener('change', ({ target }) => {
  if (target.matches('.page-head select')) location.assign(`${link({ [target.name]: target.value })}#${target.id}`);
});
// Back restores the page as it was left, including the changed selection, so reset that.
addEventListener('pageshow', () => {
  for (const option of document.querySelectorAll('main option')) option.selected = option.defaultSelected;
});
if (location.hash) $(location.hash.slice(1))?.focus();
if (isHome || (until === 'now' && ['service', 'endpoint', 'incidents'].includes(document.body.dataset.page))) {
  setInterval(refresh, REFRESH_MS);
  document.addEventListener('visibilitychange', refresh);
}
