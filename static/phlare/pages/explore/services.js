// The list of services, favourites first, each with a sparkline and its total for the selected profile type (the
// average for gauges). Narrow screens show a select instead.
import { VirtualList } from '../../controls/virtual_list.js';
import { $, element, refill } from '../../lib/dom.js';
import { formatCount, quantity } from '../../lib/format.js';
import { sortServices, readFavourites, writeFavourites } from '../../query/favourites.js';

const ROW = 48; // pixels, as in explore.css
const GAP = 0.6; // gap between two bars, in percent of the sparkline

const titleOf = (name) => (name === null ? 'All services' : name || '(no service name)');

export class ServiceList {
  names = [];
  /** The name in each row; null for all services. */
  rows = [];
  types = new Map();
  lines = new Map();
  picked = null;

  /** `onpick(name)`: null means all services. */
  constructor(grid, filter, select, { onpick }) {
    this.filter = filter;
    this.select = select;
    this.favourites = readFavourites();
    select.addEventListener('change', () => onpick(JSON.parse(select.value)));
    filter.addEventListener('input', () => this.arrange());
    this.grid = grid;
    this.list = new VirtualList(grid, {
      height: ROW,
      make: () => element('div', { role: 'row' }),
      fill: (row, index) => this.fill(row, this.rows[index]),
      onchoose: (index, event) => {
        const isStar = /** @type {Element} */ (event.target).matches('.star');
        if (isStar) this.toggleFavourite(this.rows[index]);
        else {
          grid.focus({ preventScroll: true }); // the clicked button is replaced, and arrow keys should go on working
          onpick(this.rows[index]);
        }
      },
    });
  }

  /** `types`: Map of service -> set of its profile type ids. */
  show(types, picked) {
    this.types = types;
    this.names = [...types.keys()];
    const options = [null, ...sortServices(this.names, this.favourites, '')].map(
      (name) => new Option(titleOf(name), JSON.stringify(name)),
    );
    this.select.replaceChildren(element('option', { value: '', hidden: true, disabled: true }, 'Service'), ...options);
    this.pick(picked);
    this.arrange(true);
  }

  /** Lines of the timeline of the chosen type, grouped by service_name. */
  showLines({ series, total, step_ms: step, unit }, { from, until }) {
    this.whole = total;
    this.lines = new Map(series.map((line) => [line.labels.service_name ?? '', line]));
    this.from = from;
    this.until = until;
    this.step = step;
    this.unit = unit;
    this.list.queue();
  }

  /** Mark a service as the one that is shown. */
  pick(name) {
    this.picked = name;
    this.select.value = JSON.stringify(name);
    if (!this.select.value) this.select.selectedIndex = 0;
    this.list.queue();
  }

  /** Sort and filter the rows. */
  arrange(preserveScroll = false) {
    this.rows = sortServices(this.names, this.favourites, this.filter.value);
    if (!this.filter.value && this.names.length > 1) this.rows.unshift(null);
    this.grid.ariaRowCount = String(this.rows.length);
    this.list.show(this.rows.length, preserveScroll);
    $('no-services').hidden = this.rows.length > 0;
    $('no-services').textContent = this.names.length
      ? 'No services match this filter.'
      : 'No services in this time range.';
  }

  fill(row, name) {
    const isAll = name === null;
    const line = isAll ? null : this.lines.get(name);
    const title = titleOf(name);
    const amount = isAll ? this.whole : line?.total;
    const value = amount
      ? quantity(amount, this.unit)
      : isAll
        ? formatCount(this.names.length, 'service')
        : formatCount(this.types.get(name).size, 'type');
    const isFavourite = this.favourites.has(name);
    const pick = element(
      'button',
      { class: 'pick', tabindex: -1, 'data-key': title, 'aria-pressed': this.picked === name, title },
      element('span', { class: 'name' }, title),
      element(
        'span',
        {
          class: 'total',
          title: line?.covered_ms && `Average of the ${quantity(line.covered_ms * 1e6, 'nanoseconds')} with profiles`,
        },
        value,
      ),
      line ? this.spark(line) : '',
    );
    const star = element(
      'button',
      { class: 'star', 'data-key': `★${title}`, 'aria-pressed': isFavourite, 'aria-label': `Favourite ${title}` },
      isFavourite ? '★' : '☆',
    );
    refill(row, element('div', { role: 'gridcell' }, pick, isAll ? '' : star));
  }

  /** A sparkline as bars, scaled to its element. */
  spark({ timestamps_ms: times, values }) {
    const most = values.reduce((a, b) => Math.max(a, b), 0) || 1;
    const across = (time) => Math.max(0, (100 * (time - this.from)) / (this.until - this.from));
    const corners = times.map((time, index) => {
      const left = across(time - this.step),
        right = across(time) - GAP,
        top = Math.min(94, 100 - (100 * values[index]) / most);
      return `${left}% 100%, ${left}% ${top}%, ${right}% ${top}%, ${right}% 100%`;
    });
    return element('span', { class: 'spark', style: `clip-path: polygon(${['0 100%', ...corners].join()})` });
  }

  toggleFavourite(name) {
    if (!this.favourites.delete(name)) this.favourites.add(name);
    writeFavourites(this.favourites);
    this.arrange(true);
  }
}
