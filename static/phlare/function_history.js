// A function's daily share of its service, from totals that are retained longer than the profiles.
import { valueAxis } from './chart_scale.js';
import { percent } from './format.js';
import { visible } from './frame_name.js';
import { TOP, TimeChart, lineColour } from './time_chart.js';
import { dateTime } from './time_range.js';

export class FunctionHistory extends TimeChart {
  /** @param {HTMLElement} host has a canvas and a paragraph for the caption */
  constructor(host) {
    super(host);
    this.caption = host.querySelector('figcaption');
    this.points = [];
  }

  /** Show a response of /api/v1/history; hidden if nothing is stored yet. */
  show({ series, from_ms: from, until_ms: until, step_ms: step }, name) {
    const points = (series[0]?.points ?? []).map((one) => ({ time: one.timestamp_ms, share: one.total_value / one.whole }));
    this.host.hidden = !points.length;
    if (!points.length) return;
    Object.assign(this, { from, until, step, points, name: visible(name), unit: '%' });
    this.axis = valueAxis(100 * Math.max(...points.map(({ share }) => share)), '%', 2);
    this.tell();
    this.queue();
  }

  /** Describe the hovered step, or else how the share changed from the first step to the last. */
  tell(point) {
    const [first, last] = [this.points[0], this.points.at(-1)];
    const text = point ? `${percent(point.share)} from ${dateTime(point.time)}` : `${percent(first.share)} at the start, ${percent(last.share)} at the end`;
    this.caption.textContent = `${this.name} in the last 30 days: ${text}`;
    if (!point) this.canvas.ariaLabel = this.caption.textContent;
  }

  moved(x) {
    const time = x === null ? NaN : this.time(x);
    this.tell(this.points.find((point) => point.time <= time && time < point.time + this.step));
  }

  paint() {
    const { context } = this, path = new Path2D();
    for (const { time, share } of this.points) {
      const [left, right, y] = [this.px(time), this.px(time + this.step), this.py(100 * share)];
      path.rect(left, y, Math.max(1, right - left - 1), Math.max(1, TOP + this.tall - y));
    }
    context.fillStyle = lineColour(0, this.token('--line-lightness'));
    context.fill(path);
  }
}
