// The pages about all services. The server renders them; this script filters their rows as the user types.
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

/**
 * Reload the page, unless the user is working in it or the server is unreachable: a failed reload would leave the
 * browser's error page.
 */
function refresh() {
  if (document.hidden || document.activeElement.matches('input, a')) return;
  getJson('/api/v1/whoami').then(() => location.reload(), () => {});
}

form.addEventListener('input', ({ target }) => {
  if (target === $('filter')) return filter();
  form.action = `#${target.id}`; // restores the focus after the page loads
  form.submit();
});
// Back restores the page as it was left, including the changed selection, so reset that.
addEventListener('pageshow', () => {
  for (const option of form.querySelectorAll('option')) option.selected = option.defaultSelected;
});
filter();
$(location.hash.slice(1))?.focus();
if (document.body.dataset.page === 'overview') setInterval(refresh, REFRESH_MS);
