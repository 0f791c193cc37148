// The function table of a graph, with sorting and filtering.
import { ROW, fillRow, functionGrid, functionRow } from './function_grid.js';
import { VirtualList } from '../controls/virtual_list.js';
import { matcher } from '../flame/flame_data.js';
import { element } from '../lib/dom.js';

/** Columns: the field of a row, and the heading. */
const COLUMNS = Object.entries({ name: 'Function', self: 'Self', total: 'Total' });

export class FunctionTable {
  all = [];
  rows = [];
  total = 0;
  unit = '';
  text = '';
  hovered = null;
  by = 'self';
  rising = false;

  /**
   * @param {HTMLElement} host the container
   * @param {object} callbacks
   * @param {(name: ?string) => void} [callbacks.onhover] a function is hovered or active
   * @param {(name: string) => void} [callbacks.onselect] a function was chosen
   */
  constructor(host, { onhover = () => {}, onselect = () => {} } = {}) {
    host.classList.add('function-table');
    this.grid = functionGrid(
      host,
      'grid',
      'Functions',
      COLUMNS.map(([key, text]) => [{ 'data-key': key }, element('button', { onclick: () => this.sort(key) }, text)]),
    );
    this.list = new VirtualList(this.grid, {
      height: ROW,
      make: () => functionRow(),
      fill: (element, index) => this.fill(element, this.rows[index]),
      onactive: (index) => onhover(this.rows[index]?.name ?? null),
      onpoint: (index) => {
        if (index < 0 || this.rows[index].name !== this.hovered) onhover(this.rows[index]?.name ?? null);
      },
      onchoose: (index) => onselect(this.rows[index].name),
    });
    this.show([], 0, '');
  }

  /**
   * @param {{name: string, self: number, total: number}[]} rows
   * @param {number} total the denominator of shares
   */
  show(rows, total, unit) {
    this.all = rows;
    this.total = total;
    this.unit = unit;
    this.arrange();
  }

  /** Show only the matching rows, by the same rules as the graph's search; an empty string shows all. */
  filter(text) {
    if (text === this.text) return;
    this.text = text;
    this.arrange();
  }

  /** Highlight the function that is hovered in the graph, without scrolling. */
  hover(name) {
    this.hovered = name;
    this.list.refresh();
  }

  /** Sort by a column; selecting it again reverses the order. */
  sort(key) {
    this.rising = key === this.by ? !this.rising : key === 'name';
    this.by = key;
    this.arrange();
  }

  arrange() {
    const matches = this.text ? matcher(this.text) : null;
    const rows = matches ? this.all.filter((row) => matches(row.name)) : this.all.slice();
    const sign = this.rising ? 1 : -1;
    if (this.by === 'name') rows.sort((a, b) => sign * (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
    else rows.sort((a, b) => sign * (a[this.by] - b[this.by]));
    this.rows = rows;
    this.grid.ariaRowCount = String(rows.length + 1);
    for (const cell of this.grid.firstElementChild.children)
      cell.ariaSort = cell.dataset.key !== this.by ? 'none' : this.rising ? 'ascending' : 'descending';
    this.list.show(rows.length);
  }

  fill(element, { name, self, total }) {
    fillRow(element, name, [self, total], this.total, this.unit);
    element.classList.toggle('hovered', name === this.hovered);
  }
}
