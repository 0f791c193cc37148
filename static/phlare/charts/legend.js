// The legend of a grouped timeline: total, share and maximum of each group, with actions. Gauges show average and
// growth.
import { growth, summary } from './chart_scale.js';
import { lineColour } from './time_chart.js';
import { element, headCell, numberCell, refill } from '../lib/dom.js';
import { percent, quantity, formatSigned } from '../lib/format.js';

export class Legend {
  sides = {};

  /**
   * `onhighlight(index)`: highlight a line, -1 for none. `onopen(value)`: show only that group. `difference(a, b)`:
   * returns the URL of a comparison.
   */
  constructor(host, { onhighlight, onopen, difference }) {
    this.host = host;
    this.onhighlight = onhighlight;
    this.onopen = onopen;
    this.difference = difference;
  }

  /** Describe `timeline`, whose lines are grouped by `label`. If `label` is empty, no table is shown. */
  show(timeline, label) {
    if (label !== this.label) this.sides = {};
    this.timeline = timeline;
    this.label = label;
    const {
      host,
      sides: { A, B },
    } = this;
    host.hidden = !label || !timeline.series.length;
    if (host.hidden) return;
    host.classList.toggle('gauge', Boolean(timeline.inUse));
    const [name, amount] = host.querySelectorAll('th');
    name.textContent = label;
    amount.textContent = timeline.inUse ? 'Average' : 'Total';
    refill(
      host.querySelector('tbody'),
      ...summary(timeline.values, timeline.inUse ? timeline.series.map((line) => line.contribution ?? 0) : []).map(
        (row) => this.row(row),
      ),
    );
    const isPair = A !== undefined && B !== undefined;
    host.querySelector('p').hidden = !isPair;
    if (isPair)
      Object.assign(host.querySelector('a'), {
        href: this.difference(A, B),
        textContent: `Compare ${groupName(A)} with ${groupName(B)}`,
      });
  }

  /** A gauge's average is over the time that the group ran, and its share is that in the flame graph of all groups. */
  row({ index, sum, share, largest }) {
    const { series, unit, inUse } = this.timeline;
    const { labels, values, average = 0, isRest } = series[index],
      value = labels[this.label] ?? '';
    const amount = (size) => quantity(size, unit),
      grown = growth(values);
    const act = (label, onclick, pressed, ...content) =>
      element('button', { 'aria-label': label, title: label, 'aria-pressed': pressed, onclick }, ...content);
    const side = (name) =>
      act(`Diff ${name}: ${groupName(value)}`, () => this.choose(name, value), this.sides[name] === value, name);
    const name = [
      element('span', { class: 'swatch', style: `background: ${lineColour(index)}` }),
      element('span', { class: 'group-name' }, element('bdi', {}, isRest ? 'All other groups' : groupName(value))),
    ];
    const open = isRest
      ? element('span', { class: 'rest' }, ...name)
      : act(`Open ${groupName(value)}`, () => this.onopen(value), null, ...name);
    return element(
      'tr',
      { onpointerenter: () => this.onhighlight(index), onpointerleave: () => this.onhighlight(-1) },
      headCell(open),
      numberCell(amount(inUse ? average : sum)),
      numberCell(percent(share)),
      numberCell(amount(largest)),
      inUse ? numberCell(grown === null ? '–' : formatSigned(grown, amount)) : element('td'),
      isRest ? element('td') : element('td', {}, side('A'), side('B')),
    );
  }

  choose(name, value) {
    if (this.sides[name] === value) delete this.sides[name];
    else this.sides[name] = value;
    this.show(this.timeline, this.label);
  }
}

const groupName = (value) => value || '(none)';
