// The timeline of a diff: two lines, the two ranges as bands. Drag to choose a range, click to split it into before and
// after.
import { valueAxis } from '../../charts/chart_scale.js';
import { LEFT, TOP, TimeChart } from '../../charts/time_chart.js';
import { dateTime } from '../../lib/time_range.js';

const GAP = 4; // multiple of the median point distance; longer gaps are not connected
const KEY_STEPS = 60; // arrow key presses to cross the whole range
const COLOURS = ['--side-a', '--side-b'];
const COMMON_COLOUR = '--dim'; // for a line that both sides share

/** The median distance between neighbouring points. */
function usualStep(points) {
  const steps = points
    .slice(1)
    .map(([time], at) => time - points[at][0])
    .sort((a, b) => a - b);
  return steps[Math.floor(steps.length / 2)] ?? 0;
}

export class DiffTimeline extends TimeChart {
  /**
   * @param {HTMLElement} host contains a canvas
   * @param {object} callbacks all times are in Unix ms
   * @param {(from: number, until: number) => void} callbacks.onselect called after a drag
   * @param {(time: number) => void} callbacks.onsplit called after a click or Enter
   */
  constructor(host, { onselect, onsplit }) {
    super(host);
    this.onselect = onselect;
    this.onsplit = onsplit;
  }

  /**
   * @param {object} shown all times are in Unix ms
   * @param {number[][][]} shown.lines for A and B, or one for both: [[time, value], ...] in order
   * @param {number[][]} shown.bands [from, until] of A and of B
   * @param {number} shown.from the start of the chart
   * @param {number} shown.until the end of the chart
   * @param {string} shown.unit of the values
   */
  set({ lines, bands, from, until, unit }) {
    this.lines = lines;
    this.bands = bands;
    this.from = from;
    this.until = until;
    this.unit = unit;
    this.x = null;
    this.axis = valueAxis(
      this.lines.flat().reduce((most, [, value]) => Math.max(most, value), 0),
      this.unit,
    );
    this.update();
  }

  /** The time at which the timeline would be split. */
  cut() {
    return this.x === null ? Math.round((this.from + this.until) / 2) : this.time(this.x);
  }

  update() {
    this.slide(this.from, this.until, this.cut(), `split at ${dateTime(this.cut())}`);
    this.queue();
  }

  dragged() {
    this.onselect(this.time(Math.min(this.start, this.x)), this.time(Math.max(this.start, this.x)));
  }

  clicked(x) {
    this.onsplit(this.time(x));
  }

  key({ key }) {
    const move = { ArrowLeft: -1, ArrowRight: 1, ArrowDown: -1, ArrowUp: 1 }[key];
    if (move) {
      const timeMs = this.cut() + (move * (this.until - this.from)) / KEY_STEPS;
      this.x = this.px(Math.min(this.until, Math.max(this.from, timeMs)));
    } else if (key === 'Enter' && this.x !== null) this.onsplit(this.cut());
    else return false;
    this.update();
    return true;
  }

  paint() {
    const isOne = String(this.bands[0]) === String(this.bands[1]); // overlaying both colours would give grey
    this.bands.forEach(([from, until], side) => this.band([from, until], side, isOne ? 0 : 0.16));
    this.lines.forEach((points, side) => this.line(points, this.lines.length > 1 ? COLOURS[side] : COMMON_COLOUR));
    if (this.x !== null) this.pointer();
  }

  band([from, until], side, opacity) {
    const left = Math.max(LEFT, this.px(from)),
      width = Math.max(1, this.px(until) - left),
      colour = COLOURS[side];
    if (this.px(until) < left) return;
    this.box(colour, left, TOP, width, this.tall, opacity);
    this.box(colour, left, TOP + 3 * side, width, 2); // both stay visible if the ranges are equal
    this.write('AB'[side], left + 4 + 14 * side, TOP + 14, 'left', colour, '600');
  }

  line(points, colour) {
    const { context } = this;
    const path = new Path2D();
    const gap = GAP * usualStep(points);
    points.forEach(([time, value], at) =>
      path[at && time - points[at - 1][0] <= gap ? 'lineTo' : 'moveTo'](this.px(time), this.py(value)),
    );
    context.strokeStyle = this.token(colour);
    context.stroke(path); // 1 pixel wide: wider lines take four times as long without a GPU
    for (const [time, value] of points) this.box(colour, this.px(time) - 1, this.py(value) - 1, 2, 2);
  }

  pointer() {
    const x = Math.round(Math.min(LEFT + this.wide - 1, Math.max(LEFT, this.x))),
      isRight = x > LEFT + this.wide / 2;
    if (this.isDrag()) this.box('--fg', Math.min(this.start, x), TOP, Math.abs(x - this.start), this.tall, 0.2);
    this.box('--fg', x, TOP, 1, this.tall);
    this.write(dateTime(this.time(x)), x + (isRight ? -5 : 5), TOP + this.tall - 8, isRight ? 'right' : 'left', '--fg');
  }
}
