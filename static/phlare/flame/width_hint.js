// The hint on how to read a flame graph, shown until the user closes it in this browser.
import { $ } from '../lib/dom.js';
import { writeStored, readStored } from '../lib/storage.js';

const KEY = 'phlare-width-hint-closed';

/** @param {HTMLElement} next receives the focus when the hint is closed */
export function explainWidth(next) {
  const hint = $('width-hint');
  hint.hidden = Boolean(readStored(KEY));
  hint.lastElementChild.addEventListener('click', () => {
    writeStored(KEY, true);
    hint.hidden = true;
    next.focus({ preventScroll: true });
  });
}
