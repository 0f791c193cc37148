// The pages about all services. The server fills them; this filters their rows while one types.
import { $, getJson } from './page.js';
import { PageState } from './state.js';

const REFRESH_MS = 60_000;
const state = new PageState({ q: '' });
const form = $('fleet');

function filter() {
  const words = $('filter').value.toLowerCase().split(/\s+/);
  for (const row of document.querySelectorAll('[data-text]')) {
    const text = row.dataset.text.toLowerCase();
    row.hidden = !words.every((word) => text.includes(word));
  }
  state.set({ q: $('filter').value }, { replace: true });
}

/** Load the page again, unless somebody is working in it or the server is away: the browser's error page would stay. */
function refresh() {
  if (document.hidden || document.activeElement.matches('input, a')) return;
  getJson('/api/v1/whoami').then(() => location.reload(), () => {});
}

form.addEventListener('input', ({ target }) => {
  if (target === $('filter')) return filter();
  form.action = `#${target.id}`; // the next page has the focus there
  form.submit();
});
// Back shows the page as it was left, with the choice that led away from it.
addEventListener('pageshow', () => {
  for (const option of form.querySelectorAll('option')) option.selected = option.defaultSelected;
});
filter();
$(location.hash.slice(1))?.focus();
if (document.body.dataset.page === 'overview') setInterval(refresh, REFRESH_MS);
