// Loads the parts of the explore page, and shows their errors as notices and as the page's status.
import { Part } from './part.js';
import { denominatorParameters, perCall, perCallNotice, withinCalls } from './per_call.js';
import { $ } from '../../lib/dom.js';
import { failure, showNotices, showStatus } from '../../lib/notices.js';
import { clock } from '../../lib/time_range.js';
import { loadLabels } from '../../query/labels.js';
import { failureTexts, missingNotice, staleText } from '../../query/query_data.js';

export class PageParts {
  services = new Part('services', 'services');
  timeline = new Part('chart', 'the timeline');
  metric = new Part('metric-chart', 'the metric');
  graph = new Part('graph-views', 'the flame graph', { what: 'Merging profiles' });
  calls = new Part('graph-views', 'call counts');
  top = new Part('functions', 'the function table');
  deep = new Part('flame', 'small frames');
  labels = new Part('labels', 'labels', { get: loadLabels });
  lines = new Part('services', 'service totals');
  releases = new Part('releases', 'releases');
  /** Every field above. */
  all = Object.values(this);
  /** If one of these fails, the page is stale. */
  essential = [this.services, this.timeline, this.graph];
  /** The parts whose values can be per call. */
  divisible = [this.graph, this.top, this.deep];
  /** topic -> its notices */
  notices = new Map();
  /** A state of `showStatus`. */
  status = 'loading';
  /** When the flame graph was last shown, or 0. */
  shownAtMs = 0;

  /** @param {import('./explore.js').ExplorePage} page */
  constructor(page) {
    this.page = page;
  }

  setStatus(status, text) {
    this.status = status;
    showStatus(status, text);
  }

  /** Replace the notices of one topic. Falsy items are left out. */
  setNotices(topic, list) {
    this.notices.set(topic, list.filter(Boolean));
    const prefix = this.graph.error && this.shownAtMs ? `${staleText(this.shownAtMs)} ` : '';
    const errors = this.all.filter((part) => part.error).map((part) => [part.name, part.error]);
    const failures = failureTexts(errors).map(([what, error]) => failure(prefix + what, error, () => this.retry()));
    showNotices([...this.notices.values(), failures].flat());
  }

  /**
   * Load and show one part. Errors become notices with a retry.
   * @param {Part} part
   * @param {string} path
   * @param {Record<string, any>} parameters
   * @param {(response: any, view: any) => unknown} show
   * @param {Function} [script] from on_demand.js; `show` receives its view after the response
   * @returns the data, or undefined if there is none
   */
  async load(part, path, parameters, show, script) {
    const { state } = this.page;
    const generation = ++part.generation;
    try {
      const view = script && (await script());
      const counting = this.divisible.includes(part) ? denominatorParameters(state.values, this.page.nowMs) : null;
      const basis = counting && (await this.calls.load('/api/v1/calls/denominator', counting));
      if (part.generation !== generation || basis === undefined) return undefined;
      const requested = withinCalls(parameters, basis);
      const totals = await fetchPart(part, path, requested);
      if (totals === undefined) return undefined;
      const response = perCall(totals, basis);
      if (part === this.graph) this.notices.set('calls', [perCallNotice(state.values, basis)].filter(Boolean));
      part.response = response;
      part.parameters = requested;
      await show(response, view);
      part.error = null;
      return response;
    } catch (error) {
      part.error = error;
      if (this.essential.includes(part)) {
        $('graph-views').classList.remove('skeleton');
        if (this.shownAtMs) this.setStatus('stale', `Stale · data from ${clock(this.shownAtMs)}`);
        else this.setStatus('failed');
      }
      return undefined;
    } finally {
      const responses = this.all.flatMap((part) => part.response ?? []);
      this.setNotices('missing', [missingNotice(responses, this.page.refresh)]);
    }
  }

  /** Request the parts again, except those that are still loading. */
  retry() {
    for (const part of this.all) if (!part.controller) part.forget();
    this.page.load();
  }
}

/** Use the default number of frames if the tenant's limit is below the page's default. */
async function fetchPart(loader, path, parameters) {
  try {
    return await loader.load(path, parameters);
  } catch (error) {
    if (error.reason !== 'flamegraph_limit') throw error;
    return loader.load(path, { ...parameters, max_nodes: 0 });
  }
}
