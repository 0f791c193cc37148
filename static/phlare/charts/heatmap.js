// Individual profiles or spans by time and value: a heatmap in which an area is selected by pointer or keyboard, and a
// list of the largest values.
import { areaOf, bucketAxis, bucketOf } from './heatmap_area.js';
import { LEFT, TOP, TimeChart } from './time_chart.js';
import { element, refill } from '../lib/dom.js';
import { formatCount, quantity } from '../lib/format.js';
import { dateTime } from '../lib/time_range.js';

const LARGEST = 12;
const DRAG = 4; // pixels up or down; less is a click
const MOVES = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowDown: [0, -1], ArrowUp: [0, 1] };

/** The exemplars of all slots, the largest value first. */
export const exemplarsOf = (slots) =>
  slots.flatMap((slot) => slot.exemplars).sort((a, b) => b.value - a.value || a.time_ms - b.time_ms);

const within = (value, least, most) => Math.min(most, Math.max(least, value));

export class Heatmap extends TimeChart {
  slots = [];
  floors = [];
  area = null;
  cursor = null;
  anchor = null;

  /**
   * `onpick(exemplar)`: show only this exemplar. `onarea(area | null)`: show only this area. `ondescribe(text)`:
   * describes the hovered cell.
   */
  constructor(host, list, { onpick, onarea, ondescribe }) {
    super(host);
    this.list = list;
    this.onpick = onpick;
    this.onarea = onarea;
    this.ondescribe = ondescribe;
    this.canvas.addEventListener('pointerdown', (event) => {
      this.startY = this.y = event.offsetY;
    });
    this.canvas.addEventListener('blur', () => {
      this.cursor = null;
      this.queue();
    });
  }

  /**
   * Show a response of /api/v1/heatmap. `picked` is the ID of the shown profile or span; `area` is the selection or
   * null.
   */
  show({ slots, floors, step_ms: step, unit }, { from, until, picked, area }) {
    const counts = slots.flatMap((slot) => slot.counts);
    const most = counts.reduce((a, b) => Math.max(a, b), 1);
    this.slots = slots;
    this.floors = floors;
    this.step = step;
    this.unit = unit;
    this.from = from;
    this.until = until;
    this.picked = picked;
    this.area = area;
    this.most = most;
    this.axis = bucketAxis(floors, unit);
    this.columns = Math.ceil((until - from) / step);
    this.canvas.ariaLabel = `Heatmap of ${formatCount(
      counts.reduce((a, b) => a + b, 0),
      'value',
    )} from ${dateTime(from)} to ${dateTime(until)}. The largest values are listed below.`;
    this.queue();
    const largest = exemplarsOf(slots)
      .slice(0, LARGEST)
      .map((exemplar) => this.row(exemplar));
    refill(
      this.list,
      ...(largest.length
        ? largest
        : [element('li', { class: 'dim' }, 'No individual profiles or spans in this time range.')]),
    );
  }

  row(exemplar) {
    const labels = Object.entries(exemplar.labels)
      .filter(([name]) => !name.startsWith('__'))
      .map(([name, value]) => `${name}=${value}`)
      .join(' ');
    const isPicked = this.picked === (exemplar.span_id || exemplar.profile_id);
    return element(
      'li',
      {},
      element(
        'button',
        { 'aria-pressed': isPicked, onclick: () => this.onpick(exemplar) },
        element('span', { class: 'number' }, quantity(exemplar.value, this.unit)),
        ' ',
        dateTime(exemplar.time_ms),
        exemplar.span_id ? ` · span ${exemplar.span_id}` : '',
        ' ',
        element('span', { class: 'dim' }, labels),
      ),
    );
  }

  isDrag() {
    return super.isDrag() || (this.start !== null && Math.abs(this.y - this.startY) >= DRAG);
  }

  moved(x, y) {
    this.y = y;
    const cell = x === null || !this.floors.length ? null : this.cellAt(x, y),
      { count, exemplar } = cell ? this.content(cell) : {};
    this.canvas.style.cursor = exemplar && !this.isDrag() ? 'pointer' : 'crosshair';
    this.ondescribe(count ? this.cellText(cell) : '');
  }

  clicked(x, y) {
    this.open(this.cellAt(x, y));
  }

  dragged() {
    this.choose(this.drawn());
  }

  open(cell) {
    const { exemplar } = this.content(cell);
    if (exemplar) this.onpick(exemplar);
  }

  choose(area) {
    if (area && this.floors.length) this.onarea(area);
  }

  /** The area of the current drag. */
  drawn() {
    return areaOf(this, this.cellAt(this.start, this.startY), this.cellAt(this.x, this.y));
  }

  key({ key, shiftKey }) {
    const last = { column: this.columns, bucket: this.floors.length - 1 },
      at = this.cursor ?? last;
    if (key === 'Escape') this.onarea(null);
    else if (key === 'Enter') this.open(at);
    else if (MOVES[key] && this.floors.length) {
      const [right, up] = this.cursor || shiftKey ? MOVES[key] : [0, 0];
      this.anchor = shiftKey ? (this.anchor ?? at) : null;
      this.cursor = {
        column: within(at.column + right, 1, last.column),
        bucket: within(at.bucket + up, 0, last.bucket),
      };
      this.ondescribe(this.cellText(this.cursor));
      if (shiftKey) this.choose(areaOf(this, this.anchor, this.cursor));
      this.queue();
    } else return false;
    return true;
  }

  /** The upper edge of a bucket, which is also the lower edge of the next bucket. */
  edge(bucket) {
    return TOP + (1 - (bucket + 1) / this.floors.length) * this.tall;
  }

  /**
   * @returns {[number, number][]}
   */
  levels() {
    return this.axis.ticks.map(([value, bucket]) => [value, this.edge(bucket - 1) - 1]);
  }

  /** The cell at a point, or the nearest. */
  cellAt(x, y) {
    const { length } = this.floors;
    return {
      column: within(Math.ceil((this.time(x) - this.from) / this.step), 1, this.columns),
      bucket: within(Math.floor((1 - (y - TOP) / this.tall) * length), 0, length - 1),
    };
  }

  /** How many values a cell has, and its largest. */
  content({ column, bucket }) {
    const slot = this.slots.find(({ timestamp_ms: time }) => time === this.from + column * this.step);
    return {
      count: slot?.counts[bucket] ?? 0,
      exemplar: slot?.exemplars.find((candidate) => bucketOf(this.floors, candidate.value) === bucket),
    };
  }

  cellText(cell) {
    return `${dateTime(this.from + cell.column * this.step)} · ${formatCount(this.content(cell).count, 'value')} of about ${quantity(this.floors[cell.bucket], this.unit)}`;
  }

  paint() {
    const { step, slots, context, most, cursor } = this,
      tall = this.tall / this.floors.length - 1;
    context.fillStyle = this.token('--accent');
    for (const { timestamp_ms: time, counts } of slots) {
      const left = this.px(time - step),
        room = this.px(time) - left,
        wide = Math.max(1, room > 4 ? room - 1 : room);
      counts.forEach((count, bucket) => {
        context.globalAlpha = count && 0.2 + 0.8 * (Math.log1p(count) / Math.log1p(most));
        context.fillRect(left, this.edge(bucket), wide, tall);
      });
    }
    context.globalAlpha = 1;
    const area = this.isDrag() ? this.drawn() : this.area;
    if (area && this.floors.length) this.frame(area);
    context.strokeStyle = this.token('--fg');
    if (cursor)
      context.strokeRect(
        this.px(this.from + (cursor.column - 1) * step),
        this.edge(cursor.bucket),
        this.px(this.from + step) - LEFT,
        tall + 1,
      );
  }

  /** Dim everything outside an area. */
  frame({ from, until, least, most }) {
    const { floors, wide, tall, context } = this;
    const [left, right] = [from, until].map((time) => within(this.px(time), LEFT + 1, LEFT + wide - 1));
    const top = this.edge(most === null ? floors.length - 1 : bucketOf(floors, most)),
      bottom = this.edge(bucketOf(floors, least) - 1);
    const veil = new Path2D();
    veil.rect(LEFT, TOP, wide, tall);
    veil.rect(left, top, right - left, bottom - top);
    Object.assign(context, { globalAlpha: 0.6, fillStyle: this.token('--panel'), strokeStyle: this.token('--fg') });
    context.fill(veil, 'evenodd');
    context.globalAlpha = 1;
    context.strokeRect(left, top, right - left, bottom - top);
  }
}
