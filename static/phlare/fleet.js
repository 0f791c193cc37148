// The pages about services. The server renders them; this script operates their controls and filters their rows.
import { linkMenu } from './menu_links.js';
import { $, getJson, withParameters } from './page.js';
import { RangePicker } from './range_picker.js';
import { serverNow } from './server_clock.js';
import { drawCharts } from './service_charts.js';
import { shares } from './share.js';
import { rangeError, resolve } from './time_range.js';

const REFRESH_MS = 60_000;
const { from, until, query } = $('range').dataset;
const isHome = document.body.dataset.page === 'home';
const given = () => Object.fromEntries(new URLSearchParams(location.search));
const path = isHome ? document.querySelector('.page-tabs a').pathname : location.pathname; // `/` takes no parameters
const link = (changes) => withParameters(path, { ...given(), ...changes });

function filter({ target }) {
  const words = target.value.toLowerCase().split(/\s+/);
  for (const row of document.querySelectorAll('[data-text]')) {
    const text = row.dataset.text.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  history.replaceState(null, '', link({ q: target.value }));
  for (const one of document.querySelectorAll('thead a')) one.href = link({ sort: new URLSearchParams(one.search).get('sort') });
}

/**
 * Reload the page, unless the user is working in it or the server is unreachable: a failed reload would leave the
 * browser's error page.
 */
function refresh() {
  if (document.hidden || document.activeElement.matches('input, a, .menu *')) return;
  getJson('/api/v1/whoami').then(() => location.reload(), () => {});
}

/** Fill in the verdicts of a service's endpoints. If that fails, the cells keep their links to the Releases tab. */
async function loadVerdicts() {
  const response = await fetch(link({ verdicts: 1 }));
  const cellsOf = (page) => [...page.querySelectorAll('#endpoints td.remark')].map((cell) => [cell.parentNode.dataset.text, cell]);
  const loaded = new Map(cellsOf(new DOMParser().parseFromString(await response.text(), 'text/html')));
  for (const [name, cell] of cellsOf(document)) cell.replaceWith(loaded.get(name) ?? cell);
}

if ($('since')) loadVerdicts().catch(() => {});
const range = rangeError({ from, until }, serverNow()) ? { from: 'now-1h', until: 'now' } : { from, until };
new RangePicker($('range'), $('range-panel'), { onrange: (chosen) => location.assign(link(chosen)) }).show(range);
linkMenu({ ...range, ...(query && { query, type: '', code: given().code === 'all' ? '' : 'own' }) });
// A selected bump is compared with the time before it, unless the user has chosen another baseline that is no release.
drawCharts((chosen) => location.assign(link({ ...chosen, baseline: given().baseline?.startsWith('@') ? given().baseline : '@before', release: '' })));
const shown = resolve(range, serverNow());
if ($('share')) shares($('share'), () => location.origin + link(shown));
$('filter')?.addEventListener('input', filter);
for (const select of document.querySelectorAll('main select')) {
  select.addEventListener('change', () => location.assign(`${link({ [select.name]: select.value })}#${select.id}`));
}
// Back restores the page as it was left, including the changed selection, so reset that.
addEventListener('pageshow', () => {
  for (const option of document.querySelectorAll('main option')) option.selected = option.defaultSelected;
});
if (location.hash) $(location.hash.slice(1))?.focus();
else if (given().line) document.querySelector('.line-table [open]')?.scrollIntoView({ block: 'nearest' });
if (isHome) {
  setInterval(refresh, REFRESH_MS);
  document.addEventListener('visibilitychange', refresh);
}
