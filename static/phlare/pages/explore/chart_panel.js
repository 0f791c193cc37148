// The chart of the explore page: the timeline with its legend and releases, or the heatmap, and a metric below it.
import { bandOf, chartRequest, comparison, countedRange, groupQuery } from './explore_query.js';
import { releaseComparison, releasesParameters, showReleases } from './release_list.js';
import { linesOf } from '../../charts/chart_scale.js';
import { Legend } from '../../charts/legend.js';
import { MetricStrip, metricParameters } from '../../charts/metric_strip.js';
import { Timeline } from '../../charts/timeline.js';
import { $ } from '../../lib/dom.js';
import { onDemand } from '../../lib/on_demand.js';
import { innerRange, rangeText, selectedRange } from '../../lib/time_range.js';
import { resolutionText } from '../../query/query_data.js';

export class ChartPanel {
  /**
   * @param {import('./explore.js').ExplorePage} page
   * @param {import('./page_parts.js').PageParts} parts
   */
  constructor(page, parts) {
    this.page = page;
    this.parts = parts;
    const { state, change, choosePart } = page;
    const selecting = {
      onselect: (inner) => change({ sel: inner ? `${inner.from}-${inner.until}` : '' }),
      onzoom: (inner) => change({ from: String(inner.from), until: String(inner.until), sel: '' }),
      onpoint(index) {
        $('timeline-value').textContent = index < 0 ? '' : this.pointText(index);
      },
    };
    this.timeline = new Timeline($('timeline'), $('timeline-description'), selecting);
    this.strip = new MetricStrip($('metric-chart'), $('metric-description'), selecting);
    this.heatmap = onDemand(
      'heatmap',
      ({ Heatmap }) =>
        new Heatmap($('heatmap'), $('exemplars'), {
          onpick: (exemplar) =>
            choosePart({ profile: exemplar.span_id ? '' : exemplar.profile_id, span: exemplar.span_id || '' }),
          onarea: (area) =>
            choosePart(area && { sel: `${area.from}-${area.until}`, band: `${area.least}-${area.most ?? ''}` }),
          ondescribe: (text) => {
            $('timeline-value').textContent = text;
          },
        }),
    );
    const queryOfGroup = (value) => groupQuery(state.values, value);
    this.legend = new Legend($('legend'), {
      onhighlight: (index) => this.timeline.highlight(index),
      onopen: (value) => page.lookAt(queryOfGroup(value), { group: '' }),
      difference: (a, b) => page.diffAddress(comparison(state.values, page.nowMs, queryOfGroup(a), queryOfGroup(b))),
    });
    $('inner-zoom').addEventListener('click', () => selecting.onzoom(selectedRange(state.values.sel)));
    $('inner-clear').addEventListener('click', () => change({ sel: '', band: '' }));
    $('metric-remove').addEventListener('click', () => change({ metric: '' }));
  }

  /** Load the chart and the metric. Resolves with the chart's data, or with undefined if there is none. */
  load() {
    this.loadMetric();
    const [path, parameters] = chartRequest(this.page.state.values, this.page.nowMs);
    const show = (response, heatmap) => this.show(response, heatmap);
    return this.parts.load(this.parts.timeline, path, parameters, show, parameters.counted && this.heatmap);
  }

  show(response, heatmap) {
    const isHeatmap = 'slots' in response;
    $('timeline').hidden = isHeatmap;
    $('heatmap').hidden = $('exemplars').hidden = !isHeatmap;
    $('resolution').textContent = resolutionText(response.step_ms);
    if (isHeatmap) this.showHeatmap(response, heatmap);
    else this.showTimeline(response);
  }

  showHeatmap(response, heatmap) {
    const { values } = this.page.state;
    const { from, until } = this.page.range();
    const hasArea = bandOf(values) || selectedRange(values.sel);
    const area = hasArea && { ...countedRange(values, this.page.nowMs), least: 0, most: null, ...bandOf(values) };
    this.legend.host.hidden = true;
    heatmap.show(response, { from, until, picked: values.span || values.profile, area });
  }

  showTimeline(response) {
    const { values } = this.page.state;
    const { from, until } = this.page.range();
    this.timeline.stacked = values.chart !== 'lines';
    this.timeline.show({
      series: linesOf(response),
      from,
      until,
      step: response.step_ms,
      unit: response.unit,
      inUse: response.in_use,
    });
    this.timeline.select(innerRange(values.sel, { from, until }));
    this.legend.show(this.timeline, values.group);
  }

  /** Draw the metric in the URL below the timeline. */
  loadMetric() {
    const { state, range } = this.page;
    const { metric } = state.values;
    $('metric-chart').hidden = $('metric-remove').hidden = !metric;
    if (!metric) {
      this.parts.metric.error = null;
      this.parts.metric.cancel();
      return;
    }
    const parameters = metricParameters(metric, range());
    this.parts.load(this.parts.metric, '/prometheus/api/v1/query_range', parameters, (response) => {
      this.strip.show({ response, ...range(), step: 1000 * parameters.step });
      this.strip.select(innerRange(state.values.sel, range()));
    });
  }

  loadReleases() {
    const parameters = releasesParameters(this.page.state.values, this.page.nowMs);
    this.parts.load(this.parts.releases, '/api/v1/releases', parameters, (response) => this.markReleases(response));
  }

  markReleases({ label, releases }) {
    const { page } = this;
    const { values } = page.state;
    const { from, until } = page.range();
    this.timeline.mark(releases.map((release) => ({ time: release.first_seen_ms, text: release.value })));
    const address = (release) => page.diffAddress(releaseComparison(values, page.nowMs, label, release));
    showReleases($('releases'), { releases, query: values.query, length: until - from, address });
  }

  /** Mark the selected part of the time range, and name it. */
  showSelection() {
    const { sel } = this.page.state.values;
    const visible = innerRange(sel, this.page.range());
    const selected = selectedRange(sel);
    for (const chart of [this.timeline, this.strip]) chart.select(visible);
    $('inner').hidden = !selected;
    $('inner-text').textContent = selected ? `${visible ? '' : 'Not on the timeline: '}${rangeText(selected)}` : '';
  }
}
