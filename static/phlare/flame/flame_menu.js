// The frame menu, opened by right click, the menu key or Shift+F10. All graphs of a page share the element in
// templates/ingest/frame_menu.html.
import { visible } from './frame_name.js';
import { putAt, step } from '../controls/menu.js';
import { $, element } from '../lib/dom.js';

/**
 * Open the menu at a point of the window.
 * @param {{name: string}} frame
 * @param {string} values the values of the frame, as text
 * @param {number[]} position x and y in the window
 * @param {(action: string) => void} onaction
 * @param {{compared: boolean}} options whether the graph is a comparison
 */
export function openFrameMenu({ name }, values, [x, y], onaction, { compared }) {
  const menu = $('frame-menu');
  const all = [...menu.querySelectorAll('button')];
  for (const item of all) item.hidden = compared && item.value === 'diff';
  const items = all.filter((item) => !item.hidden);
  menu.firstElementChild.replaceChildren(visible(name), element('small', {}, values));
  menu.ariaLabel = visible(name);
  menu.oncontextmenu = (event) => event.preventDefault();
  menu.onclick = ({ target }) => {
    const { value } = target.closest('button') ?? {};
    if (!value) return;
    menu.hidePopover();
    onaction(value);
  };
  menu.onkeydown = (event) => {
    event.stopPropagation();
    step(event, items);
    if (event.key !== 'Tab') return;
    menu.hidePopover();
    event.preventDefault();
  };
  menu.showPopover();
  putAt(menu, x, y);
  items[0].focus();
}
