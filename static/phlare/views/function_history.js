// A chart of a function's share over time.
import { valueAxis } from '../charts/chart_scale.js';
import { TOP, TimeChart, lineColour } from '../charts/time_chart.js';
import { percent } from '../lib/format.js';
import { dateTime } from '../lib/time_range.js';

/** The chart data for a response of /api/v1/history. */
export function dailyShares({ series, from_ms: from, until_ms: until, step_ms: step }) {
  return {
    from,
    until,
    step,
    points: (series[0]?.points ?? []).map((point) => ({
      time: point.timestamp_ms,
      share: point.total_value / point.whole,
    })),
  };
}

/** The step and points for two responses of /api/v1/timeline: of the function, and of all profiles. */
export function sharesOfTimelines({ series: [own] }, { series: [all], step_ms: step }, from) {
  const values = new Map(own?.timestamps_ms.map((time, at) => [time, own.values[at]]));
  const points = (all?.timestamps_ms ?? []).map((time, at) => ({
    time: time - step,
    share: (values.get(time) ?? 0) / all.values[at],
  }));
  return { step, points: points.filter(({ time, share }) => time >= from && Number.isFinite(share)) };
}

export class FunctionHistory extends TimeChart {
  points = [];

  /** @param {HTMLElement} host has a canvas and a paragraph for the caption */
  constructor(host) {
    super(host);
    this.caption = host.querySelector('figcaption');
  }

  /** Show shares over time; hidden if the function has none. A point's time is the start of its step. */
  show({ from, until, step, points }, title) {
    this.host.hidden = !points.some(({ share }) => share);
    if (this.host.hidden) return;
    this.from = from;
    this.until = until;
    this.step = step;
    this.points = points;
    this.title = title;
    this.unit = '%';
    this.axis = valueAxis(100 * Math.max(...points.map(({ share }) => share)), '%', 2);
    this.describe();
    this.queue();
  }

  /** Describe the hovered step, or else how the share changed from the first step to the last. */
  describe(point) {
    const [first, last] = [this.points[0], this.points.at(-1)];
    const text = point
      ? `${percent(point.share)} from ${dateTime(point.time)}`
      : `${percent(first.share)} at the start, ${percent(last.share)} at the end`;
    this.caption.textContent = `${this.title}: ${text}`;
    if (!point) this.canvas.ariaLabel = this.caption.textContent;
  }

  moved(x) {
    const time = x === null ? NaN : this.time(x);
    this.describe(this.points.find((point) => point.time <= time && time < point.time + this.step));
  }

  paint() {
    const { context } = this,
      path = new Path2D();
    for (const { time, share } of this.points) {
      const [left, right, y] = [this.px(time), this.px(time + this.step), this.py(100 * share)];
      path.rect(left, y, Math.max(1, right - left - 1), Math.max(1, TOP + this.tall - y));
    }
    context.fillStyle = lineColour(0, this.token('--line-lightness'));
    context.fill(path);
  }
}
