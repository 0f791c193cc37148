// The sentence that says how to read a flame graph, until somebody closes it in this browser.
import { $, keep, kept } from './page.js';

const KEY = 'phlare-width-hint-closed';

/** @param {HTMLElement} next takes the focus from the button that goes away */
export function explainWidth(next) {
  const hint = $('width-hint');
  hint.hidden = Boolean(kept(KEY));
  hint.lastElementChild.addEventListener('click', () => {
    keep(KEY, true);
    hint.hidden = true;
    next.focus({ preventScroll: true });
  });
}
