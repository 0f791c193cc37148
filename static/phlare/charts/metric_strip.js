// A line chart of a PromQL expression, with the selection of a timeline.
import { valueAxis } from './chart_scale.js';
import { Timeline } from './timeline.js';
import { quantity } from '../lib/format.js';
import { seriesText } from '../lib/series_text.js';
import { dateTime } from '../lib/time_range.js';

const POINTS = 240;
const MIN_STEP_S = 15; // the usual scrape interval
const MIN_SELECTION_MS = 60_000; // agents send a profile every 10 to 60 seconds
const MAX_LINES = 50;
const MAX_NAMED = 3; // maximum number of lines whose values are shown at once

/** Parameters of a query over a range, {from, until} in milliseconds. */
export function metricParameters(expression, { from, until }) {
  const step = Math.max(MIN_STEP_S, Math.ceil((until - from) / POINTS / 1000));
  // The same points after a refresh.
  return { query: expression, start: Math.ceil(from / 1000 / step) * step, end: until / 1000, step };
}

/** Convert a Prometheus API response to chart lines, largest first. Non-numeric values and histograms become gaps. */
export function linesOf({ data: { result } }) {
  const lines = result.map(({ metric, values = [] }) => {
    const points = values
      .map(([time, text]) => [Math.round(time * 1000), Number(text)])
      .filter(([, value]) => Number.isFinite(value));
    return { labels: metric, timestamps_ms: points.map(([time]) => time), values: points.map(([, value]) => value) };
  });
  return lines
    .map((line) => [largest(line), line])
    .sort(([a], [b]) => b - a)
    .slice(0, MAX_LINES)
    .map(([, line]) => line);
}

const largest = ({ values }) => values.reduce((a, b) => Math.max(a, b), -Infinity);
const smallest = ({ values }) => values.reduce((a, b) => Math.min(a, b), Infinity);

export class MetricStrip extends Timeline {
  stacked = false;
  ticks = 2;

  /**
   * Show a response of /prometheus/api/v1/query_range, or else `series`. Times are in milliseconds.
   * @param {{response?: any, series?: any[], from: number, until: number, step: number, unit?: string}} shown
   */
  show({ response, series = linesOf(response), ...range }) {
    super.show({ series, unit: '', ...range });
    this.largest = Math.max(0, ...series.map(largest));
    this.axis = valueAxis(this.largest, this.unit, this.ticks, Math.min(0, ...series.map(smallest)));
    this.update();
  }

  pointText(index) {
    const time = this.times[index];
    const there = this.series.flatMap(({ labels, timestamps_ms: times, values }) =>
      times.includes(time) ? [[values[times.indexOf(time)], labels]] : [],
    );
    const named = there.sort(([a], [b]) => b - a).slice(0, MAX_NAMED);
    const text = named
      .map(
        ([value, labels]) => `${quantity(value, this.unit)}${this.series.length > 1 ? ` ${seriesText(labels)}` : ''}`,
      )
      .join(' · ');
    return `${dateTime(time)}, ${text}${there.length > MAX_NAMED ? ` · ${there.length - MAX_NAMED} more` : ''}`;
  }

  /** The nearest point within one step. */
  pointAt(x) {
    const distances = this.times.map((time) => Math.abs(time - this.time(x))),
      nearest = Math.min(...distances);
    return nearest <= this.step ? distances.indexOf(nearest) : -1;
  }

  centreOf(index) {
    return this.times[index];
  }

  /** A click selects the interval that a point covers, which ends at the point. */
  clicked(x) {
    const until = this.times[this.pointAt(x)] ?? this.time(x);
    this.choose({ from: Math.max(this.from, until - Math.max(this.step, MIN_SELECTION_MS)), until });
  }

  lines() {
    this.context.lineWidth = 1.5;
    this.series.forEach(({ timestamps_ms: times, values }, line) => {
      const path = new Path2D();
      values.forEach((value, index) => {
        const x = this.px(times[index]),
          y = this.py(value);
        const isJoined = (other) => Math.abs(times[other] - times[index]) <= this.step;
        if (isJoined(index - 1)) path.lineTo(x, y);
        else if (isJoined(index + 1)) path.moveTo(x, y);
        else path.roundRect(x - 2, y - 2, 4, 4, 2); // an isolated point
      });
      this.trace(path, line, 'stroke');
    });
  }
}
