// Rows of function tables: a name and two values, each with its percentage and a bar.
import { swatchOf } from '../flame/flame_colours.js';
import { partsOf, visible } from '../flame/frame_name.js';
import { placeOf } from '../flame/function_places.js';
import { element } from '../lib/dom.js';
import { percent, quantity } from '../lib/format.js';

export const ROW = 26; // pixels

/** Fill a host with a grid that has only its head: cells as [attributes, content]. */
export function functionGrid(host, role, label, heads) {
  const cells = heads.map(([attributes, content]) => element('div', { role: 'columnheader', ...attributes }, content));
  const grid = element(
    'div',
    { class: 'function-grid', role, 'aria-label': label },
    element('div', { class: 'function-row function-head', role: 'row' }, ...cells),
  );
  host.replaceChildren(grid);
  return grid;
}

/** An empty row; `before` is inserted in front of the name. */
export function functionRow(...before) {
  const cell = (...children) => element('div', { role: 'gridcell' }, ...children);
  const value = () => cell(element('span'), element('small'));
  // The style sheet truncates the prefix on the left by setting it right-to-left, hence the bdi element.
  const [folder, owner, own] = ['package', 'owner', 'function'].map((part) =>
    element('span', { class: `name-${part}` }, element('bdi')),
  );
  return element(
    'div',
    { class: 'function-row', role: 'row' },
    cell(
      ...before,
      element('span', { class: 'function-swatch' }),
      element('span', { class: 'frame-name' }, folder, element('span', { class: 'name-own' }, owner, own)),
    ),
    value(),
    value(),
  );
}

/**
 * Fill a row.
 * @param {number[]} values of its two cells
 * @param {number} whole the denominator of their shares
 */
export function fillRow(row, name, values, whole, unit) {
  const written = visible(name);
  const [cell, ...cells] = row.children;
  const parts = cell.querySelectorAll('bdi');
  cell.title = [written, placeOf(name)].join('\n').trim();
  cell.lastChild.previousSibling.style.background = swatchOf(name);
  partsOf(written).forEach((part, at) => {
    parts[at].textContent = part.replace(/ $/, '\u00a0');
  }); // a space at its end would change sides
  cells.forEach((valueCell, at) => {
    const share = values[at] / (whole || 1);
    valueCell.firstChild.textContent = quantity(values[at], unit);
    valueCell.lastChild.textContent = percent(share);
    valueCell.style.setProperty('--share', String(Math.min(1, Math.abs(share))));
  });
}
