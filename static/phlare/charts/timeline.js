// The timeline: stacked bars or lines of several groups, with a selection that can be drawn, moved and resized by
// pointer or keyboard, and a description for screen readers.
import { barAt, layOut, unbrokenRuns, valueAxis } from './chart_scale.js';
import { LEFT, TOP, TimeChart, lineColour } from './time_chart.js';
import { formatCount, quantity } from '../lib/format.js';
import { dateTime, rangeText } from '../lib/time_range.js';

const GRIP = 6; // pixels around a selection edge within which it can be dragged
const MIN_MARK_SPACING = 10; // mean pixels between markers, below which they would cover the chart
const POINT_RADIUS = 2; // pixels, of a point without neighbours
const CURSORS = { from: 'ew-resize', until: 'ew-resize', move: 'grab', draw: 'crosshair' };

export class Timeline extends TimeChart {
  series = [];
  /** @type {number[]} the timestamps of all series, ascending */
  times = [];
  /** @type {Float64Array[]} one column per series, aligned with `times` */
  values = [];
  /** @type {Float64Array[]} the cumulative sums of `values`, for stacking */
  tops = [];
  /** @type {{from: number, until: number} | null} the selected range */
  inner = null;
  stacked = true;
  highlighted = -1;
  /** The index of the point at which the keyboard cursor is, or -1. */
  cursor = -1;
  marks = [];

  /**
   * `onselect(range | null)`: the inner selection, in milliseconds. `onzoom(range)`: zoom to this range.
   * `onpoint(index)`: the hovered point changed.
   */
  constructor(host, description, { onselect, onzoom, onpoint }) {
    super(host);
    this.description = description;
    this.onselect = onselect;
    this.onzoom = onzoom;
    this.onpoint = onpoint;
    this.canvas.addEventListener('dblclick', () => this.choose(null));
  }

  /**
   * @param {object} shown times are in milliseconds
   * @param {any[]} shown.series of the API: [{labels, timestamps_ms, values}]; a point at t is the sum over
   *   [t - step, t)
   * @param {number} shown.from
   * @param {number} shown.until
   * @param {number} shown.step
   * @param {string} shown.unit
   * @param {boolean} [shown.inUse] whether the values are a gauge, such as memory in use
   */
  show({ series, from, until, step, unit, inUse }) {
    const { times, values, tops } = layOut(series);
    this.series = series;
    this.times = times;
    this.values = values;
    this.tops = tops;
    this.from = from;
    this.until = until;
    this.step = step;
    this.unit = unit;
    this.inUse = inUse;
    this.cursor = -1;
    this.largest = (this.stacked ? this.tops.slice(-1) : this.values).reduce(
      (most, column) => column.reduce((a, b) => Math.max(a, b), most),
      0,
    );
    this.axis = valueAxis(this.largest, this.unit);
    this.update();
  }

  /** Set the inner selection, {from, until}, or clear it with null. */
  select(inner) {
    this.inner = inner;
    this.update();
  }

  /** Draw vertical markers: [{time, text}], sorted by time. */
  mark(marks) {
    this.marks = marks;
    this.queue();
  }

  /** Highlight one line, or -1 for none. */
  highlight(index) {
    this.highlighted = index;
    this.queue();
  }

  update() {
    if (this.isBlank()) return;
    const { series, times, inner, cursor } = this;
    const points = times.length
      ? `${formatCount(times.length, 'point')} in ${formatCount(series.length, 'series', 'series')}, maximum ${quantity(this.largest, this.unit)}`
      : 'no data';
    const chosen = inner ? `Selected: ${rangeText(inner)}.` : 'No selection.';
    this.description.textContent = `${rangeText(this)}: ${points}. ${chosen}`;
    this.slide(
      0,
      Math.max(0, times.length - 1),
      Math.max(0, cursor),
      cursor < 0 ? 'no point selected' : this.pointText(cursor),
    );
    this.queue();
  }

  pointText(index) {
    const sum = this.values.reduce((total, column) => total + column[index], 0);
    return `${dateTime(this.times[index])}, ${quantity(sum, this.unit)}`;
  }

  moved(x) {
    this.canvas.style.cursor = CURSORS[this.grip(this.start ?? x)];
    this.point(x === null ? -1 : this.pointAt(x));
  }

  /** The index of the point at an x coordinate, or -1. */
  pointAt(x) {
    return barAt(this.times, this.step, this.time(x));
  }

  /** The time at which a point is drawn. */
  centreOf(index) {
    return this.times[index] - this.step / 2;
  }

  dragged() {
    this.choose(this.drawn());
  }

  choose(inner) {
    if (inner && inner.until - inner.from < 1) return;
    this.select(inner);
    this.onselect(inner);
  }

  /** What a drag from `x` would move: an edge of the selection, all of it, or nothing, which starts a new selection. */
  grip(x) {
    if (!this.inner) return 'draw';
    const [left, right] = [this.px(this.inner.from), this.px(this.inner.until)];
    if (Math.abs(x - left) <= GRIP) return 'from';
    if (Math.abs(x - right) <= GRIP) return 'until';
    return x > left && x < right ? 'move' : 'draw';
  }

  /** The selection of the current drag. */
  drawn() {
    const { inner } = this,
      [start, at] = [this.time(this.start), this.time(this.x)],
      grip = this.grip(this.start);
    if (grip !== 'move') return rangeBetween({ from: inner?.until, until: inner?.from, draw: start }[grip], at);
    const width = inner.until - inner.from;
    const from = Math.round(Math.min(this.until - width, Math.max(this.from, inner.from + at - start)));
    return { from, until: from + width };
  }

  key({ key, shiftKey }) {
    const last = this.times.length - 1,
      { cursor } = this;
    const step = { ArrowLeft: -1, ArrowRight: 1, PageUp: 10, PageDown: -10, Home: -Infinity, End: Infinity }[key];
    if (key === 'Escape') this.choose(null);
    else if (key === 'Enter') {
      if (this.inner) this.onzoom(this.inner);
    } else if (!step || last < 0) return false;
    else this.moveCursor(Math.min(last, Math.max(0, (cursor < 0 && step < 0 ? last + 1 : cursor) + step)), shiftKey);
    return true;
  }

  /** Move the keyboard cursor to a point; Shift extends the selection. */
  moveCursor(next, selects) {
    this.anchor = selects ? (this.anchor ?? Math.max(0, this.cursor)) : null;
    if (selects) {
      const { from, until } = rangeBetween(this.anchor, next);
      this.choose({
        from: Math.max(this.from, this.times[from] - this.step),
        until: Math.min(this.until, this.times[until]),
      });
    }
    this.point(next);
  }

  point(index) {
    if (index === this.cursor) return;
    this.cursor = index;
    this.onpoint(index);
    this.update();
  }

  paint() {
    if (this.stacked) this.bars();
    else this.lines();
    this.selection();
    this.flags();
    if (this.cursor >= 0)
      this.box(
        '--dim',
        Math.round(this.px(Math.min(this.until, this.centreOf(this.cursor)))),
        TOP - 4,
        1,
        this.tall + 4,
      );
  }

  bars() {
    const { times, tops, step } = this;
    const gap = this.px(this.from + step) - LEFT > 4 ? 1 : 0;
    for (let line = tops.length - 1; line >= 0; line--) {
      const path = new Path2D();
      times.forEach((time, index) => {
        const value = tops[line][index],
          below = line ? tops[line - 1][index] : 0;
        if (value === below) return;
        const left = this.px(time - step),
          y = this.py(value);
        path.rect(left, y, Math.max(1, this.px(time) - left - gap), Math.max(1, this.py(below) - y));
      });
      this.trace(path, line, 'fill');
    }
  }

  lines() {
    const { times, values, step } = this;
    values.forEach((column, line) => {
      const path = new Path2D();
      for (const run of unbrokenRuns(times, step)) {
        const points = run.map((index) => [this.px(times[index] - step / 2), this.py(column[index])]);
        if (points.length === 1) {
          const [[x, y]] = points;
          path.moveTo(x + POINT_RADIUS, y);
          path.arc(x, y, POINT_RADIUS, 0, 2 * Math.PI);
        } else points.forEach(([x, y], at) => (at ? path.lineTo(x, y) : path.moveTo(x, y)));
      }
      this.trace(path, line, 'stroke');
    });
  }

  /** Fill or stroke the path of a line, faded if another line is highlighted. */
  trace(path, line, how) {
    const { context, highlighted } = this;
    context.globalAlpha = highlighted >= 0 && highlighted !== line ? 0.25 : 1;
    context[`${how}Style`] = lineColour(line, this.token('--line-lightness'));
    context[how](path);
    context.globalAlpha = 1;
  }

  /** Draw the markers, omitting labels that would overlap the previous one. Crowded ones are only ticks at the top. */
  flags() {
    const end = LEFT + this.wide,
      areCrowded = this.marks.length * MIN_MARK_SPACING > this.wide;
    let free = LEFT;
    for (const { time, text } of this.marks) {
      const x = Math.round(this.px(time)),
        { width } = this.context.measureText(text);
      this.box('--accent', x, 0, 2, areCrowded ? TOP / 2 : TOP + this.tall);
      const left = x + width + 10 > end ? x - width - 8 : x + 2;
      if (areCrowded || left < free) continue;
      this.box('--panel', left, 0, width + 8, 15);
      this.write(text, left + 4, 8, 'left', '--accent', '600');
      free = left + width + 8;
    }
  }

  selection() {
    const inner = this.isDrag() ? this.drawn() : this.inner;
    if (!inner) return;
    const top = TOP - 4,
      tall = this.tall + 4,
      left = this.px(inner.from),
      right = this.px(inner.until);
    this.box('--bg', LEFT, top, left - LEFT, tall, 0.6);
    this.box('--bg', right, top, LEFT + this.wide - right, tall, 0.6);
    for (const x of [left, right]) {
      this.box('--accent', x - 0.5, top, 1, tall);
      this.box('--accent', x - 2.5, top + tall / 2 - 9, 5, 18);
    }
  }
}

const rangeBetween = (a, b) => ({ from: Math.min(a, b), until: Math.max(a, b) });
