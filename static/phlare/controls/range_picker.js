// The time range picker: presets or a custom range, no longer than the tenant's limits allow.
import { attachPanel } from './menu.js';
import { quantity } from '../lib/format.js';
import { longestRange } from '../lib/longest_range.js';
import { serverNow } from '../lib/server_clock.js';
import { fromField, rangeText, resolve, toField } from '../lib/time_range.js';

export class RangePicker {
  /**
   * `template` has a form and the presets, which are buttons whose value is the start of the range. `onrange({from,
   * until})` receives times in the API's format.
   */
  constructor(button, template, { onrange }) {
    this.button = button;
    this.template = template;
    this.onrange = onrange;
    this.close = attachPanel(button, (panel) => this.fill(panel), { label: 'Time range' });
  }

  show(range) {
    this.range = range;
    const preset = this.presets(this.template.content).find((button) => this.isShown(button));
    this.button.textContent = preset?.textContent.trim() ?? rangeText(resolve(range, serverNow()));
  }

  presets(panel) {
    return [...panel.querySelectorAll('.presets button')];
  }

  isShown(preset) {
    return this.range.until === 'now' && this.range.from === preset.value;
  }

  pick(from, until) {
    this.close();
    this.onrange({ from, until });
  }

  fill(panel) {
    panel.append(this.template.content.cloneNode(true));
    for (const preset of this.presets(panel)) {
      preset.ariaPressed = String(this.isShown(preset));
      preset.addEventListener('click', () => this.pick(preset.value, 'now'));
    }
    let most = Infinity;
    const limit = panel.querySelector('.limit');
    longestRange().then((found) => {
      most = found;
      limit.textContent = `Limit: ${quantity(most * 1e6, 'nanoseconds')}`;
      limit.hidden = most === Infinity;
      for (const preset of this.presets(panel)) preset.hidden = lengthOf({ from: preset.value, until: 'now' }) > most;
    });
    const form = panel.querySelector('form'),
      edges = [form.elements.from, form.elements.until],
      shown = resolve(this.range, serverNow());
    for (const field of edges) field.value = toField(shown[field.name]);
    form.addEventListener('submit', (event) => {
      event.preventDefault();
      const [from, until] = edges.map((field) => fromField(field.value)),
        notice = form.querySelector('.notice');
      notice.hidden = from < until && until - from <= most;
      notice.textContent =
        from < until
          ? `The range is longer than the limit, ${quantity(most * 1e6, 'nanoseconds')}.`
          : 'The start time must be before the end time.';
      if (notice.hidden) this.pick(String(from), String(until));
    });
    return panel.querySelector('[aria-pressed="true"]');
  }
}

function lengthOf(range) {
  const { from, until } = resolve(range, serverNow());
  return until - from;
}
