// The controls of the explore page that choose the data: profile type, selector, labels, grouping and time range.
import { movedRange, selectionOf, traceOf } from './explore_query.js';
import { Completion } from '../../controls/completion.js';
import { RangePicker } from '../../controls/range_picker.js';
import { $ } from '../../lib/dom.js';
import { queryBounds } from '../../lib/longest_range.js';
import { MAX_LISTED, getJson } from '../../lib/requests.js';
import { complete, completionAt } from '../../lib/selector.js';
import { serverNow } from '../../lib/server_clock.js';
import { isRelative } from '../../lib/time_range.js';
import { address, tenant, withParameters } from '../../lib/urls.js';
import { LabelBar } from '../../query/labels.js';
import { showCodeSwitch } from '../../query/origins.js';
import { listTypes } from '../../query/profile_types.js';
import { byPreference, serviceOf } from '../../query/query_data.js';

const TYPES_WITH_TRACES = /^(process_cpu|wall|stalls):/;

export class QueryControls {
  /**
   * @param {import('./explore.js').ExplorePage} page
   * @param {import('./page_parts.js').PageParts} parts
   */
  constructor(page, parts) {
    this.page = page;
    this.parts = parts;
    const { state, change } = page;
    this.labels = new LabelBar($('labels'), { onquery: (query) => change({ query }) });
    this.picker = new RangePicker($('range'), $('range-panel'), {
      onrange: (range) => {
        page.nowMs = serverNow();
        change({ ...range, sel: '' });
      },
    });
    const suggestions = (place, cached) => this.suggestions(place, cached);
    new Completion($('query-text'), $('suggestions'), { complete, completionAt, suggestions });

    const move = (step) => change({ ...movedRange(state.values, serverNow(), step), sel: '' });
    $('earlier').addEventListener('click', () => move(-1));
    $('later').addEventListener('click', () => move(1));
    $('wider').addEventListener('click', () => move(0));
    $('per-call').addEventListener('click', () => change({ per: state.values.per ? '' : 'call' }));
    $('type').addEventListener('change', () => change({ type: $('type').value, profile: '', span: '', band: '' }));
    $('group').addEventListener('change', () => change({ group: $('group').value }));
    $('chart-kind').addEventListener('change', () => change({ chart: $('chart-kind').value, band: '' }));
    $('query-form').addEventListener('submit', (event) => {
      event.preventDefault();
      this.run($('query-text').value.trim());
    });
  }

  /** Set each control and link to the state in the URL. */
  show() {
    const { values } = this.page.state;
    const types = this.page.types();
    listTypes($('type'), byPreference(types), values.type);
    $('query-text').value = values.query;
    choose($('group'), values.group);
    $('chart-kind').value = values.chart;
    $('per-call').ariaPressed = String(values.per === 'call');
    $('per-call').hidden = !values.per && !types.some((id) => id.startsWith('calls:'));
    $('refresh-every').value = values.refresh;
    $('refresh-every').disabled = !isRelative(values);
    this.picker.show(values);
    this.labels.show(values.query);
    showCodeSwitch(values, this.page.change);
    showLinks(values);
  }

  /** Load the labels of the query's series. */
  loadLabels() {
    const parameters = { ...this.page.range(), ...selectionOf(this.page.state.values) };
    this.parts.load(this.parts.labels, '/api/v1/series', parameters, (response) => this.showLabels(response));
  }

  showLabels(response) {
    const { query, group } = this.page.state.values;
    this.labels.show(query, response);
    const names = [...response.labels.keys()].filter((name) => name !== 'service_name' || serviceOf(query) === null);
    $('group').replaceChildren(new Option('None', ''), ...names.map((name) => new Option(name, name)));
    choose($('group'), group);
  }

  /** Do not offer ranges that exceed the tenant's limits. */
  async limitRanges() {
    const { length, lookback } = await queryBounds();
    const { from, until } = this.page.range();
    $('wider').disabled = 2 * (until - from) > Math.min(length, lookback);
    $('earlier').disabled = from <= this.page.nowMs - lookback;
  }

  /** Label names or values for the selector field. */
  async suggestions({ kind, name }, cached) {
    const read = (path, limit) =>
      cached(path, async () => (await getJson(path, { parameters: { ...this.page.range(), ...limit } })).names);
    if (kind === 'name') return (await read('/api/v1/labels')).filter((label) => !label.startsWith('__'));
    return kind === 'value' && name
      ? read(`/api/v1/labels/${encodeURIComponent(name)}/values`, { limit: MAX_LISTED })
      : [];
  }

  /** Run the text of the selector field. A trace id is looked up in all services, in a type that can have traces. */
  run(text) {
    const trace = traceOf(text);
    const { type } = this.page.state.values;
    if (!trace) this.page.lookAt(text || '{}');
    else
      this.page.lookAt(
        '{}',
        { trace, sel: '', profile: '', span: '', band: '' },
        TYPES_WITH_TRACES.test(type) ? type : '',
      );
  }
}

/** Select a value, and add it to the list if it is missing. */
function choose(select, value) {
  select.value = value;
  if (select.value !== value) select.append(new Option(value, value, true, true));
}

/** Point the links to the Metrics page and to the service's page at the same range. */
function showLinks({ query, metric, from, until, sel }) {
  const service = serviceOf(query);
  $('metric-link').textContent = metric || 'Plot a metric';
  $('metric-link').href = $('to-graph').href = withParameters(address('/graph'), {
    query: metric,
    from,
    until,
    sel,
    tenant: tenant(),
  });
  $('service-link').hidden = !service;
  $('service-link').search = withParameters('', { service, from, until, tenant: tenant() });
}
