// Popup panels: open below a button or at a point, close with Escape or a click outside.
import { element } from '../lib/dom.js';

const EDGE = 8; // minimum distance to the window edge in pixels
const GAP = 4; // between a button and its panel

/** Position a box at a point of the window, or as close as possible while fully visible. */
export function putAt(box, x, y, size = [box.offsetWidth, box.offsetHeight]) {
  const [width, height] = size;
  box.style.left = `${Math.max(EDGE, Math.min(x, innerWidth - width - EDGE))}px`;
  box.style.top = `${Math.max(EDGE, Math.min(y, innerHeight - height - EDGE))}px`;
}

/** Make `button` open a panel. `fill(panel, close)` is called each time it opens and may return an element to focus. */
export function attachPanel(button, fill, { label = button.textContent.trim() } = {}) {
  const panel = element('div', { popover: 'auto', class: 'menu', role: 'dialog', 'aria-label': label });
  button.ariaHasPopup = 'dialog';
  button.ariaExpanded = String(false);
  const close = () => {
    if (panel.isConnected) panel.hidePopover();
  };
  panel.addEventListener('toggle', (event) => {
    button.ariaExpanded = String(event.newState === 'open');
    if (event.newState !== 'open') panel.remove();
  });
  button.addEventListener('click', () => {
    if (panel.isConnected) {
      close();
      return;
    }
    panel.replaceChildren();
    button.after(panel);
    const first = fill(panel, close);
    panel.showPopover();
    const at = button.getBoundingClientRect(),
      below = innerHeight - at.bottom - 2 * EDGE;
    putAt(
      panel,
      at.left,
      below < panel.offsetHeight && at.top > below ? at.top - panel.offsetHeight - GAP : at.bottom + GAP,
    );
    (first ?? panel.querySelector('input, button, a, select'))?.focus();
  });
  panel.addEventListener('keydown', (event) => {
    if (!event.key.startsWith('Arrow') || event.target.matches('select, input[type="datetime-local"]')) return;
    step(
      event,
      [...panel.querySelectorAll('input, button, a, select')].filter((control) => control.offsetParent !== null),
    );
  });
  return close;
}

/** Two arrow keys, Home and End move between items; tabs use the horizontal arrows. */
export function step(event, items, [next, previous] = ['ArrowDown', 'ArrowUp'], choose = (item) => item?.focus()) {
  const at = items.indexOf(document.activeElement);
  const to = { [next]: at + 1, [previous]: Math.max(0, at) - 1, Home: 0, End: -1 }[event.key];
  if (to === undefined) return;
  choose(items.at(to % items.length));
  event.preventDefault();
}
