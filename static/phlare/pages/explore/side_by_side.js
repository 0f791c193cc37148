// Releases, pods or the values of any other label side by side: a table with the share of each function in each, and
// their flame graphs. Static parts are in templates/ingest/side_by_side.html.
import { MAX_COLUMNS, columnsOf, inOrder, labelsToCompare, narrowQuery, sharesAcross } from './shares_across.js';
import { decode, functions, matcher } from '../../flame/flame_data.js';
import { visible } from '../../flame/frame_name.js';
import { element, headCell, refill } from '../../lib/dom.js';
import { formatCount, percent, quantity } from '../../lib/format.js';
import { Loader } from '../../lib/loader.js';
import { failure, showNotices } from '../../lib/notices.js';
import { getPartial } from '../../lib/requests.js';
import { loadLabels } from '../../query/labels.js';

const ROWS = 15; // initial rows, and rows added per click
const MAX_OFFERED = 50; // the largest values
const MAX_FUNCTIONS = 10_000;

export class SideBySide {
  key = '';
  shown = null;
  graphs = [];
  limit = ROWS;

  /**
   * @param page `state`: its PageState, of which this view owns across, columns and measure; `graphIn(host, onframe)`
   *   makes a flame graph; `onselect(name)`: a function was chosen; `difference(a, b)`: URL of a diff
   */
  constructor(host, page) {
    const part = (selector) => host.querySelector(selector);
    this.host = host;
    this.page = page;
    this.label = part('[name="across"]');
    this.measure = part('[name="measure"]');
    this.offered = part('.across-values');
    this.notices = part('[role="alert"]');
    this.result = part('.across-result');
    this.table = part('table');
    this.more = part('.more');
    this.figures = part('.across-graphs');
    this.loader = new Loader(this.result, { what: 'Merging profiles', skeleton: null });
    this.label.onchange = () => this.change({ across: this.label.value, columns: [] });
    this.measure.onchange = () => this.change({ measure: this.measure.value });
    this.more.onclick = () => {
      this.limit += 3 * ROWS;
      this.drawTable();
    };
  }

  change(changes) {
    this.page.state.set(changes);
    this.show(this.parameters);
  }

  /** Show the profiles of these parameters of /api/v1/flamegraph; they are loaded only if something changed. */
  async show(parameters) {
    const { across, group, columns } = this.page.state.values,
      key = JSON.stringify([parameters, across, group, columns]);
    this.parameters = parameters;
    if (key === this.key) {
      this.drawTable();
      return;
    }
    this.key = key;
    const again = () => {
      this.key = '';
      this.show(this.parameters);
    };
    try {
      const shown = await this.loader.run((signal) => this.load(parameters, across || group, columns, signal));
      if (shown) this.draw(shown);
      else if (this.key === key) this.fail(this.loader.cancelledNotice(again));
    } catch (error) {
      this.fail(failure('Could not load the values side by side', error, again));
    }
  }

  fail(notice) {
    this.result.hidden = true; // it no longer matches the page's query
    showNotices([notice], this.notices);
  }

  async load(parameters, wanted, chosen, signal) {
    const { from, until, query, profile_type: type } = parameters,
      selection = { from, until, query, profile_type: type };
    const labels = labelsToCompare(await loadLabels('/api/v1/series', selection, signal)),
      label = wanted || labels[0];
    if (!label) return { labels, label: '', offered: [], columns: [] };
    const { series } = await getPartial(
      '/api/v1/timeline',
      { ...selection, group_by: label, limit: MAX_OFFERED },
      signal,
    );
    const offered = series.map((line) => line.labels[label]).filter(Boolean);
    const columns = [];
    // Load sequentially, so that one page does not occupy a dozen server threads.
    for (const value of columnsOf(chosen, offered))
      columns.push(await this.column(value, { ...parameters, query: narrowQuery(query, label, value) }, signal));
    return { labels, label, offered, columns };
  }

  async column(value, parameters, signal) {
    const response = await getPartial('/api/v1/flamegraph', { ...parameters, max_nodes: '' }, signal),
      graph = decode(response);
    const top = response.hidden_nodes
      ? await getPartial('/api/v1/top', { ...parameters, max_nodes: '', limit: MAX_FUNCTIONS }, signal)
      : null;
    return {
      value,
      graph,
      query: parameters.query,
      unit: response.unit,
      profiles: response.profiles,
      total: (top ?? response).total,
      rows: top?.functions ?? functions(graph),
      isCut: top?.count > MAX_FUNCTIONS,
      isPartial: [response, top].some((result) => result?.sources.complete === false),
    };
  }

  draw(shown) {
    const { labels, label, offered, columns } = (this.shown = shown),
      values = columns.map(({ value }) => value);
    this.label.replaceChildren(
      ...[...new Set([...labels, label])].map((name) => new Option(name, name, false, name === label)),
    );
    const toggle = (value) =>
      this.change({
        across: label,
        columns: values.includes(value) ? values.filter((chosen) => chosen !== value) : [...values, value],
      });
    refill(
      this.offered,
      ...inOrder(new Set([...offered, ...values])).map((value) =>
        element(
          'button',
          {
            'aria-pressed': values.includes(value),
            disabled: values.length === (values.includes(value) ? 1 : MAX_COLUMNS),
            onclick: () => toggle(value),
          },
          visible(value),
        ),
      ),
    );
    const partial = columns.filter(({ isPartial }) => isPartial).map(({ value }) => visible(value));
    showNotices(
      [
        !columns.length && [
          'info',
          label
            ? `No matching profile has the label ${label}.`
            : 'No label has more than one value in the matching profiles. Remove a label or select a longer range.',
        ],
        partial.length && ['warn', `Partial result for ${partial.join(', ')}: some sources did not respond.`],
      ].filter(Boolean),
      this.notices,
    );
    this.result.hidden = !columns.length;
    this.table.style.setProperty('--columns', columns.length);
    this.figures.replaceChildren(...columns.map((column, at) => this.figure(column, at)));
    this.drawTable();
  }

  figure({ value, graph, unit }, at) {
    const hover = (frame) => {
      for (const flame of this.graphs) flame.hover(frame?.node > 0 && frame.frames === 1 ? frame.name : null);
    };
    const flame = (this.graphs[at] ??= this.page.graphIn(element('div'), hover));
    flame.show(graph, { unit, title: `Flame graph of ${visible(value)}` });
    return element('figure', {}, element('figcaption', {}, visible(value)), flame.host);
  }

  drawTable() {
    if (!this.shown) return;
    const { columns } = this.shown,
      { q, measure, direction, colour } = this.page.state.values,
      isFound = matcher(q);
    this.measure.value = measure === 'self' ? 'self' : 'total';
    const rows = sharesAcross(columns, this.measure.value).filter(({ name }) => isFound(name));
    const head = (...content) => element('th', { scope: 'col' }, ...content);
    refill(
      this.table.tHead,
      element(
        'tr',
        {},
        head('Function'),
        ...columns.map((column, at) => head(...this.heading(column, columns[at - 1]))),
        head('Spread'),
      ),
    );
    refill(this.table.tBodies[0], ...rows.slice(0, this.limit).map((row) => this.row(row)));
    this.more.hidden = rows.length <= this.limit;
    for (const graph of this.graphs) {
      graph.set({ view: direction === 'flame' ? 'flame' : 'icicle', scheme: colour === 'value' ? 'value' : 'package' });
      graph.search(q);
    }
  }

  heading({ value, total, unit, profiles, query }, before) {
    const link =
      before &&
      element(
        'a',
        {
          href: this.page.difference(before.query, query),
          'aria-label': `Diff of ${visible(value)} with ${visible(before.value)}`,
        },
        '← Diff',
      );
    return [
      element('strong', {}, visible(value)),
      element('small', { title: formatCount(profiles, 'profile') }, total ? quantity(total, unit) : 'no data'),
      link,
    ];
  }

  row({ name, values, shares, spread }) {
    const { columns } = this.shown,
      largest = Math.max(...shares);
    const cell = (share, at) =>
      share === null
        ? element('td', {}, '–')
        : element(
            'td',
            {
              style: `--share: ${share}`,
              class: share === largest && spread ? 'largest' : null,
              title: quantity(values[at], columns[at].unit),
            },
            percent(share),
          );
    return element(
      'tr',
      {},
      headCell(element('button', { class: 'function-link', onclick: () => this.page.onselect(name) }, visible(name))),
      ...shares.map(cell),
      element('td', {}, `${(100 * spread).toFixed(1)} pp`),
    );
  }
}
