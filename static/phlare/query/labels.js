// The label bar: conditions of the query as removable chips, and menus to include or exclude label values. Private
// labels such as __name__ are hidden.
import { attachPanel } from '../controls/menu.js';
import { element, refill } from '../lib/dom.js';
import { formatCount } from '../lib/format.js';
import { MAX_LISTED, getPartial } from '../lib/requests.js';
import { excluding, formatSelector, including, parseSelector } from '../lib/selector.js';

const MAX_ROWS = 200;

/**
 * Values of each label with the number of series that have them, most first.
 * @returns Map of name -> [[value, count], ...]
 */
export function countValues(series) {
  const labels = new Map();
  for (const labelSet of series) {
    for (const [name, value] of Object.entries(labelSet)) {
      if (name.startsWith('__')) continue;
      if (!labels.has(name)) labels.set(name, new Map());
      const counts = labels.get(name);
      counts.set(value, (counts.get(value) ?? 0) + 1);
    }
  }
  const names = [...labels.keys()].sort();
  return new Map(
    names.map((name) => [name, [...labels.get(name)].sort(([a, m], [b, n]) => n - m || (a < b ? -1 : 1))]),
  );
}

/**
 * Load the labels of a selection. If there are too many series to list, each label's values are requested instead,
 * without counts.
 * @param path that of the series
 * @returns {Promise<{labels: Map<string, any>, truncated: Set<string>, sources: any}>} `labels` is like a result of
 *   countValues, and `truncated` is the set of labels that have further values
 */
export async function loadLabels(path, parameters, signal) {
  const limited = { ...parameters, limit: MAX_LISTED },
    truncated = new Set();
  const { series, is_truncated: isTruncated, sources } = await getPartial(path, limited, signal);
  if (!isTruncated) return { labels: countValues(series), truncated, sources };
  const labels = new Map(),
    { names } = await getPartial('/api/v1/labels', parameters, signal);
  for (const name of names.filter((label) => !label.startsWith('__'))) {
    // sequentially, to occupy one server thread
    const values = await getPartial(`/api/v1/labels/${encodeURIComponent(name)}/values`, limited, signal);
    labels.set(
      name,
      values.names.map((value) => [value, null]),
    );
    if (values.is_truncated) truncated.add(name);
  }
  return { labels, truncated, sources };
}

export class LabelBar {
  labels = new Map();
  truncated = new Set();
  key = '';

  /** `onquery(text)` is called with the new query. */
  constructor(host, { onquery }) {
    this.host = host;
    this.onquery = onquery;
  }

  /** `loaded` is a result of loadLabels, or null to leave the previous labels until new ones are loaded. */
  show(query, loaded = null) {
    if (loaded) {
      this.labels = loaded.labels;
      this.truncated = loaded.truncated;
    }
    const key = JSON.stringify([query, ...[...this.labels].map(([name, values]) => [name, values.length])]);
    if (key === this.key) return; // a refresh must not close an open menu or move the focus
    this.key = key;
    const matchers = parseSelector(query);
    const chips = (matchers ?? []).map((matcher) => this.chip(matcher, matchers));
    const more = matchers ? [...this.labels].map(([name, { length }]) => this.label(name, length, matchers)) : [];
    refill(this.host, ...chips, ...more);
  }

  chip(matcher, matchers) {
    const text = `${matcher.name} ${matcher.op} ${matcher.value || '(empty)'}`;
    const without = () => this.onquery(formatSelector(matchers.filter((other) => other !== matcher)));
    const isImplied = matcher.name === 'service_name' && matcher.op === '='; // by the selected service
    return element(
      'span',
      { class: `chip ${matcher.op.startsWith('!') ? 'out' : isImplied ? 'implied' : 'in'}` },
      text,
      element('button', { class: 'quiet', 'aria-label': `Remove ${text}`, onclick: without }, '×'),
    );
  }

  label(name, count, matchers) {
    const hasMore = this.truncated.has(name),
      title = `${hasMore ? 'More than ' : ''}${formatCount(count, 'value')} of ${name}`;
    const button = element(
      'button',
      { class: 'label', title },
      name,
      ' ',
      element('span', { class: 'dim' }, hasMore ? `${count}+` : count),
    );
    const close = attachPanel(
      button,
      (panel) =>
        this.values(panel, name, this.labels.get(name) ?? [], (change, value) => {
          close();
          this.onquery(formatSelector(change(matchers, name, value)));
        }),
      { label: `Values of ${name}` },
    );
    return button;
  }

  values(panel, name, values, choose) {
    const list = element('ul', { class: 'values' });
    const fill = (text) => {
      const found = values.filter(([value]) => value.toLowerCase().includes(text.toLowerCase()));
      const rows = found
        .slice(0, MAX_ROWS)
        .map(([value, count]) =>
          element(
            'li',
            {},
            element('span', { class: 'value' }, value),
            element('span', { class: 'dim number' }, count === null ? '' : `${count} series`),
            element(
              'button',
              { 'aria-label': `Include ${name} ${value}`, onclick: () => choose(including, value) },
              '+',
            ),
            element(
              'button',
              { 'aria-label': `Exclude ${name} ${value}`, onclick: () => choose(excluding, value) },
              '−',
            ),
          ),
        );
      const rest = found.length - rows.length;
      list.replaceChildren(
        ...rows,
        ...(rest > 0 ? [element('li', { class: 'dim' }, `${rest} more. Type to filter.`)] : []),
      );
    };
    const filter = element('input', {
      type: 'search',
      'aria-label': `Filter values of ${name}`,
      placeholder: 'Filter',
      oninput: () => fill(filter.value),
    });
    fill('');
    panel.append(filter, list);
    if (this.truncated.has(name))
      panel.append(element('p', { class: 'dim' }, 'Not all values are listed. Type any other into the query.'));
    return filter;
  }
}
