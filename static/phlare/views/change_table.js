// The table of changes by function, which can be sorted by any column and filtered by kind of change. Its head is in
// templates/ingest/diff_view.html.
import { changeOf, changeTexts, sideText } from '../flame/change.js';
import { matcher } from '../flame/flame_data.js';
import { runtimeAmong } from '../flame/flame_transforms.js';
import { visible } from '../flame/frame_name.js';
import { element, headCell } from '../lib/dom.js';
import { formatCount, exact } from '../lib/format.js';

const ROWS = 50; // initial rows, and rows added per click

export class ChangeTable {
  rows = [];
  sort = 'total';
  descending = true;
  limit = ROWS;
  options = {
    /** @type {import('../flame/change.js').Mode} */
    mode: 'share',
    only: 'all',
    q: '',
    runtimes: '',
    unit: '',
    totals: [0, 0],
    count: 0,
    judgement: null,
  };

  /**
   * @param host contains the table
   * @param {(name: string) => void} onselect a function was chosen
   */
  constructor(host, onselect) {
    this.onselect = onselect;
    this.summary = host.querySelector('[role="status"]');
    this.heads = [...host.querySelectorAll('[data-column]')];
    this.body = host.querySelector('tbody');
    this.more = host.querySelector('.more');
    for (const head of this.heads)
      head.firstElementChild.addEventListener('click', () => this.sortBy(head.dataset.column));
    this.more.addEventListener('click', () => {
      this.limit += ROWS;
      this.draw();
    });
  }

  /**
   *
   * @param options any of mode, only, q, runtimes, unit, totals, count, judgement (from diff_cause.js), and `rows` of
   * the API: name, left_self, left_total, right_self, right_total
   */
  set({ rows = this.rows, ...options }) {
    Object.assign(this.options, options);
    this.rows = rows;
    this.limit = ROWS;
    this.draw();
  }

  draw() {
    const { count } = this.options;
    for (const head of this.heads)
      head.ariaSort = this.sort !== head.dataset.column ? null : this.descending ? 'descending' : 'ascending';
    const shown = this.ordered();
    this.body.replaceChildren(...shown.slice(0, this.limit).map((row) => this.line(row)));
    const left =
      count > this.rows.length
        ? ` Showing the ${this.rows.length.toLocaleString()} largest changes of ${count.toLocaleString()} functions.`
        : '';
    this.summary.textContent = `${shown.length.toLocaleString()} of ${formatCount(this.rows.length, 'function')}.${left}`;
    this.more.hidden = shown.length <= this.limit;
  }

  sortBy(column) {
    this.descending = this.sort !== column || !this.descending;
    this.sort = column;
    this.draw();
  }

  /** The change of one pair of values of a row; `part` is 'self' or 'total'. */
  changed(row, part) {
    const { mode, totals } = this.options;
    return changeOf(row[`left_${part}`], row[`right_${part}`], totals[0], totals[1], mode);
  }

  /** Rows that pass the filters, in the order of the chosen column; changes are ordered by their size. */
  ordered() {
    const { only, q, runtimes, judgement } = this.options;
    // A search includes runtime functions.
    const isRuntime = runtimes || q ? () => false : runtimeAmong(this.rows.map(({ name }) => name));
    const isFound = matcher(q),
      matches = (name) => isFound(name) && (!isRuntime(name) || judgement?.isCause(name));
    const filtered = this.rows.filter(
      (row) => matches(row.name) && (only === 'all' || this.changed(row, 'total').kind === only),
    );
    const key = (row) => (this.sort in row ? row[this.sort] : Math.abs(this.changed(row, this.sort).change));
    const sign = this.descending ? -1 : 1;
    return filtered
      .map((row) => [key(row), row])
      .sort(([a], [b]) => sign * (a - b))
      .map(([, row]) => row);
  }

  line(row) {
    const called = visible(row.name);
    const name = element(
      'button',
      {
        class: 'function-link',
        title: `Source, callers and callees of ${called}`,
        onclick: () => this.onselect(row.name),
      },
      called,
    );
    const cells = this.heads.map(({ dataset: { column } }) =>
      column in row ? this.value(row, column) : this.change(row, column),
    );
    const { totals, judgement } = this.options;
    const mayBeChance = judgement?.mayBeChance(
      row.name,
      changeOf(row.left_total, row.right_total, totals[0], totals[1], 'share').change,
    );
    return element(
      'tr',
      mayBeChance ? { class: 'chance', title: 'The change in its share is not statistically significant' } : {},
      headCell(name),
      ...cells,
    );
  }

  value(row, column) {
    const { mode, totals, unit } = this.options;
    const whole = totals[column.startsWith('left') ? 0 : 1];
    return element(
      'td',
      { class: 'number', title: exact(row[column], unit) },
      sideText(row[column], whole, mode, unit),
    );
  }

  change(row, part) {
    const { mode, unit } = this.options;
    const changed = this.changed(row, part),
      [size, relative] = changeTexts(changed, mode, unit);
    const [left, right] = [row[`left_${part}`], row[`right_${part}`]];
    // A share may fall while its value rises.
    const title = mode === 'share' ? `A ${exact(left, unit)}, B ${exact(right, unit)}` : exact(right - left, unit);
    return element(
      'td',
      { class: `number ${changed.kind}`, title },
      size,
      element('span', { class: 'ratio' }, relative),
    );
  }
}
