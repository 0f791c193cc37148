// The chart of the metrics page with its legend, which shows the values at the pointer.
import { seriesNames } from './graph_data.js';
import { MetricStrip } from '../../charts/metric_strip.js';
import { lineColour } from '../../charts/time_chart.js';
import { element } from '../../lib/dom.js';
import { quantity } from '../../lib/format.js';

export class GraphChart extends MetricStrip {
  pinned = -1;
  ticks = 4;

  /** `legend` is a list element. The other parameters are those of Timeline. */
  constructor(host, description, legend, callbacks) {
    super(host, description, callbacks);
    this.legend = legend;
  }

  show(data) {
    super.show(data);
    this.pinned = -1;
    this.highlight(-1);
    this.legend.replaceChildren(
      ...seriesNames(this.series.map(({ labels }) => labels)).map((name, line) =>
        element(
          'li',
          {},
          element(
            'button',
            {
              'aria-pressed': false,
              onclick: () => {
                this.pin(line === this.pinned ? -1 : line);
                this.onselect(this.inner);
              },
              onpointerenter: () => this.highlight(line),
              onpointerleave: () => this.highlight(this.pinned),
            },
            element('span', { class: 'swatch', style: `background: ${lineColour(line)}` }),
            element('span', {}, name),
            element('span', { class: 'number' }),
          ),
        ),
      ),
    );
    this.showValues(-1);
  }

  /** The value of a line at a timestamp; undefined in a gap. */
  valueAt(line, time) {
    const { timestamps_ms: times, values } = this.series[line];
    return values[times.indexOf(time)];
  }

  /** Show the values of a point in the legend; for -1, the values at the end of the range. */
  showValues(index) {
    this.legend.querySelectorAll('.number').forEach((host, line) => {
      const value = this.valueAt(line, this.times[index] ?? this.until);
      host.textContent = value === undefined ? '–' : quantity(value, this.unit);
    });
  }

  /** Highlight a line until another one is pinned; -1 for none. */
  pin(line) {
    this.pinned = line;
    this.legend.querySelectorAll('button').forEach((button, index) => {
      button.ariaPressed = String(index === line);
    });
    this.highlight(line);
  }

  /** A click also pins the nearest line. */
  clicked(x, y) {
    const time = this.times[this.pointAt(x)];
    const distances = this.series.map((_, line) => Math.abs(this.py(this.valueAt(line, time) ?? Infinity) - y));
    const nearest = Math.min(...distances);
    this.pin(Number.isFinite(nearest) ? distances.indexOf(nearest) : -1);
    super.clicked(x);
  }

  /** The labels of the pinned line, or else of the line with the largest value in an interval. */
  labelsOfInterest({ from, until }) {
    const peaks = this.series.map(({ timestamps_ms: times, values }) =>
      Math.max(...values.filter((_, index) => from < times[index] && times[index] <= until)),
    );
    return this.series[this.pinned < 0 ? peaks.indexOf(Math.max(...peaks)) : this.pinned]?.labels ?? {};
  }
}
