// The legend of a grouped timeline: total (average for gauges), percentage and maximum of each group, with actions.
import { summary } from './chart_scale.js';
import { percent, quantity } from './format.js';
import { cell, element, headCell, numberCell, refill } from './page.js';
import { lineColour } from './time_chart.js';

export class Legend {
  /**
   * `onhighlight(index)`: highlight a line, -1 for none. `onopen(value)`: show only that group. `difference(a, b)`:
   * returns the URL of a comparison.
   */
  constructor(host, { onhighlight, onopen, difference }) { Object.assign(this, { host, onhighlight, onopen, difference, sides: {} }); }

  /** Describe `timeline`, whose lines are grouped by `label`. If `label` is empty, no table is shown. */
  show(timeline, label) {
    if (label !== this.label) this.sides = {};
    Object.assign(this, { timeline, label });
    const { host, sides: { A, B } } = this;
    host.hidden = !label || !timeline.series.length;
    if (host.hidden) return;
    const [, name, amount] = host.querySelectorAll('th');
    name.textContent = label;
    amount.textContent = timeline.inUse ? 'Average' : 'Total';
    refill(host.querySelector('tbody'), ...summary(timeline.values).map((row) => this.row(row)));
    const isPair = A !== undefined && B !== undefined;
    host.querySelector('p').hidden = !isPair;
    if (isPair) Object.assign(host.querySelector('a'), { href: this.difference(A, B), textContent: `Compare ${named(A)} with ${named(B)}` });
  }

  row({ index, sum, share, largest }) {
    const { series, unit, times, inUse } = this.timeline;
    const value = series[index].labels[this.label] ?? '';
    const act = (text, label, onclick, pressed) => element('button', { 'aria-label': `${label} ${named(value)}`, 'aria-pressed': pressed, onclick }, text);
    const side = (name) => act(`Diff ${name}`, `Diff ${name}:`, () => this.choose(name, value), this.sides[name] === value);
    return element('tr', { onpointerenter: () => this.onhighlight(index), onpointerleave: () => this.onhighlight(-1) },
      cell(element('span', { class: 'swatch', style: `background: ${lineColour(index)}` })), headCell(named(value)),
      numberCell(quantity(inUse ? sum / times.length : sum, unit)), numberCell(percent(share)), numberCell(quantity(largest, unit)),
      element('td', { class: 'actions' }, act('Open', 'Open', () => this.onopen(value)), side('A'), side('B')));
  }

  choose(name, value) {
    if (this.sides[name] === value) delete this.sides[name]; else this.sides[name] = value;
    this.show(this.timeline, this.label);
  }
}

const named = (value) => value || '(none)';
