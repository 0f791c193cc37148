// The time charts of the service and endpoint pages. They share one cursor, and a selection in any of them becomes the
// page's time range.
import { MetricStrip } from '../../charts/metric_strip.js';
import { LEFT, lineColour } from '../../charts/time_chart.js';
import { tickText } from '../../charts/time_ticks.js';
import { quantity } from '../../lib/format.js';
import { UNITS } from '../../lib/time_range.js';
import { zonedFormat } from '../../lib/time_zone.js';

const NARROW = 448; // pixels; in a narrower plot, round times may give a single label

/** The labels of both ends of a time axis. They have dates from half a day on, and seconds below ten minutes. */
function endTexts(from, until) {
  const length = until - from;
  const date = length >= UNITS.d / 2 && { month: 'short', day: 'numeric' };
  const clock = length < 3 * UNITS.d && {
    hour: '2-digit',
    minute: '2-digit',
    second: length < 10 * UNITS.m ? '2-digit' : undefined,
  };
  return [from, until].map((ms) => zonedFormat({ ...date, ...clock }).format(ms));
}

class ServiceChart extends MetricStrip {
  /** `figure` is rendered by time_chart.html. */
  constructor(figure, callbacks) {
    super(figure.querySelector('.timeline'), figure.querySelector('.hidden-label'), callbacks);
    const { from, step, unit, lines, marks } = JSON.parse(figure.dataset.chart);
    const series = lines.map((values) => {
      const points = values
        .map((value, index) => [from + (index + 0.5) * step, value])
        .filter(([, value]) => value !== null);
      return { labels: {}, timestamps_ms: points.map(([time]) => time), values: points.map(([, value]) => value) };
    });
    this.figure = figure;
    this.marks = marks;
    figure.querySelectorAll('.key').forEach((key, line) => key.style.setProperty('--series', lineColour(line)));
    this.show({ series, from, until: from + lines[0].length * step, step, unit });
  }

  /** A narrow chart is labelled at both ends. */
  timeAxis(bottom) {
    if (this.wide >= NARROW) {
      super.timeAxis(bottom);
      return;
    }
    const [first, last] = endTexts(this.from, this.until);
    for (const [text, x, align] of [
      [first, LEFT, 'left'],
      [last, LEFT + this.wide - 1, 'right'],
    ]) {
      this.box('--line', x, bottom, 1, 4);
      this.write(text, x, bottom + 13, align);
    }
  }

  /** A click only moves the cursor: it is too easy to make for a change of the time range. */
  clicked() {}

  dragged() {
    const { from, until } = this.drawn(),
      floor = (time) => time - ((time - this.from) % this.step);
    this.onzoom({ from: floor(from), until: Math.min(this.until, floor(until - 1) + this.step) });
  }

  /** Show the cursor and the values at a timestamp, or nothing for undefined. */
  follow(time) {
    this.cursor = this.times.indexOf(time);
    this.figure.querySelector('time').textContent =
      time === undefined ? '' : tickText(time - this.step / 2, Math.min(this.step, 60_000));
    this.figure.querySelectorAll('.reading').forEach((host, line) => {
      const { timestamps_ms: times, values } = this.series[line],
        value = values[times.indexOf(time)];
      host.textContent = time === undefined ? '' : value === undefined ? '–' : quantity(value, this.unit);
    });
    this.update();
  }

  /** The keyboard selects whole steps, whose points are at their centres. */
  choose(inner) {
    super.choose(
      inner && {
        from: inner.from === this.from ? inner.from : inner.from + this.step / 2,
        until: inner.until + this.step / 2,
      },
    );
  }
}

let charts = [];

/**
 * Draw the page's charts, in place of any earlier ones. `onzoom({from, until})` gets the range that the user selects.
 */
export function drawCharts(onzoom) {
  for (const chart of charts) chart.removal.abort();
  charts = [...document.querySelectorAll('[data-chart]')].map(
    (figure, at) =>
      new ServiceChart(figure, {
        onzoom,
        onselect() {},
        onpoint: (index) => {
          for (const chart of charts) chart.follow(charts[at].times[index]);
        },
      }),
  );
}
