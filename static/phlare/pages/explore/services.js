// The list of services, favourites first, each with a sparkline and its total for the selected profile type (the
// average for gauges). Only visible rows are rendered. Narrow screens show a select instead.
import { element, refill } from '../../lib/dom.js';
import { formatCount, quantity } from '../../lib/format.js';
import { sortServices, readFavourites, writeFavourites } from '../../query/favourites.js';

const ROW = 48; // pixels, as in explore.css
const SPARE = 4;
const GAP = 0.6; // gap between two bars, in percent of the sparkline
const ADDS_UP = 0.95; // least ratio of a gauge's total to the sum of the services' averages

const sum = (values) => values.reduce((a, b) => a + b, 0);
const titleOf = (name) => (name === null ? 'All services' : name || '(no service name)');

export class ServiceList {
  names = [];
  types = new Map();
  lines = new Map();
  picked = null;

  /** `onpick(name)`: null means all services. */
  constructor(list, filter, select, { onpick }) {
    this.list = list;
    this.filter = filter;
    this.select = select;
    this.onpick = onpick;
    this.favourites = readFavourites();
    select.addEventListener('change', () => onpick(JSON.parse(select.value)));
    filter.addEventListener('input', () => {
      list.scrollTop = 0;
      this.draw();
    });
    list.addEventListener('scroll', () => this.draw(), { passive: true });
    new ResizeObserver(() => this.draw()).observe(list);
    list.addEventListener('keydown', (event) => this.key(event));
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
  }

  /** Lines of the timeline of the chosen type, grouped by service_name. */
  showLines(series, { from, until, step, unit, inUse }) {
    const amounts = series.map((line) => (inUse ? (line.average ?? 0) : sum(line.values)));
    const whole = sum(inUse ? series.map((line) => line.contribution ?? 0) : amounts);
    // Averages of services that ran at different times do not add up. `Overview.memory` applies the same rule.
    this.whole = amounts.every((amount) => amount <= whole) && whole >= ADDS_UP * sum(amounts) ? whole : null;
    this.lines = new Map(series.map((line, at) => [line.labels.service_name ?? '', { ...line, amount: amounts[at] }]));
    this.from = from;
    this.until = until;
    this.step = step;
    this.unit = unit;
    this.queue();
  }

  /** Mark a service as the one that is shown. */
  pick(name) {
    this.picked = name;
    this.select.value = JSON.stringify(name);
    if (!this.select.value) this.select.selectedIndex = 0;
    this.queue();
  }

  /** Draw in the next animation frame, so that several changes cause one redraw. */
  queue() {
    this.queued ||= requestAnimationFrame(() => {
      this.queued = 0;
      this.draw();
    });
  }

  draw() {
    const rows = sortServices(this.names, this.favourites, this.filter.value);
    if (!this.filter.value && this.names.length > 1) rows.unshift(null);
    this.rows = rows;
    const { list } = this;
    const first = Math.max(0, Math.floor(list.scrollTop / ROW) - SPARE);
    const last = Math.min(rows.length, Math.ceil((list.scrollTop + list.clientHeight) / ROW) + SPARE);
    const shown = rows.slice(first, last).map((name, at) => this.row(name, first + at));
    if (shown.length) {
      // spacers for the hidden rows; padding would make the list taller than its panel
      shown[0].style.marginTop = `${first * ROW}px`;
      shown.at(-1).style.marginBottom = `${(rows.length - last) * ROW}px`;
    } else
      shown.push(
        element(
          'li',
          { class: 'dim none' },
          this.names.length ? 'No services match this filter.' : 'No services in this time range.',
        ),
      );
    refill(list, ...shown);
  }

  at(row) {
    return this.list.querySelector(`li[data-row="${row}"]`);
  }

  row(name, at) {
    const isAll = name === null;
    const line = isAll ? null : this.lines.get(name);
    const title = titleOf(name);
    const amount = isAll ? this.whole : line?.amount;
    const value = amount
      ? quantity(amount, this.unit)
      : isAll
        ? formatCount(this.names.length, 'service')
        : formatCount(this.types.get(name).size, 'type');
    const isFavourite = this.favourites.has(name);
    const pick = element(
      'button',
      {
        class: 'pick',
        'data-key': title,
        'aria-pressed': this.picked === name,
        onclick: () => this.onpick(name),
        title,
      },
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
    const star = isAll
      ? ''
      : element(
          'button',
          {
            class: 'star',
            'data-key': `★${title}`,
            'aria-pressed': isFavourite,
            'aria-label': `Favourite ${title}`,
            onclick: () => this.toggleFavourite(name),
          },
          isFavourite ? '★' : '☆',
        );
    return element('li', { 'data-row': at, 'aria-setsize': this.rows.length, 'aria-posinset': at + 1 }, pick, star);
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
    this.draw();
  }

  key(event) {
    const step = { ArrowDown: 1, ArrowUp: -1, Home: -Infinity, End: Infinity }[event.key];
    const row = event.target.closest('li')?.dataset.row;
    if (!step || row === undefined) return;
    event.preventDefault();
    const next = Math.min(this.rows.length - 1, Math.max(0, Number(row) + step));
    const { list } = this;
    if (next * ROW < list.scrollTop) list.scrollTop = next * ROW;
    if ((next + 1) * ROW > list.scrollTop + list.clientHeight) list.scrollTop = (next + 1) * ROW - list.clientHeight;
    this.draw();
    this.at(next)?.querySelector('.pick').focus({ preventScroll: true });
  }
}
