// The hint on how to read a flame graph, shown until the user closes it in this browser.
import { $, keep, kept } from './page.js';

const KEY = 'phlare-width-hint-closed';

/** @param {HTMLElement} next receives the focus when the hint is closed */
export function explainWidth(next) {
  const hint = $('width-hint');
  hint.hidden = Boolean(kept(KEY));
  hint.lastElementChild.addEventListener('click', () => {
    keep(KEY, true);
    hint.hidden = true;
    next.focus({ preventScroll: true });
  });
}
