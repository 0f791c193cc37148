// The parts of the function panel that need their own requests: source, history and other services. Loaded on demand.
import { releaseTable, serviceTable, servicesOf } from './function_facts.js';
import { FunctionHistory, dailyShares, sharesOfTimelines } from './function_history.js';
import { FunctionSource } from './function_source.js';
import { $, element } from '../lib/dom.js';
import { longestRange } from '../lib/longest_range.js';
import { failure, noticeElement } from '../lib/notices.js';
import { getPartial } from '../lib/requests.js';
import { formatSelector } from '../lib/selector.js';
import { address, tenant, withParameters } from '../lib/urls.js';
import { queryOf, serviceOf } from '../query/query_data.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const HISTORY_MS = 30 * 24 * HOUR_MS;
/** Roll-ups are written by compaction, so the most recent profiles are searched directly, up to this far back. */
const RECENT_MS = 24 * HOUR_MS;
const RANGE_STEPS = 40;

export class FunctionDetails {
  constructor() {
    this.recent = new FunctionHistory($('recent').firstElementChild);
    this.daily = new FunctionHistory($('history').firstElementChild);
  }

  /**
   * @param {string} name of the function
   * @param {{sides: import('./function_panel.js').Side[], unit: string}} profiles see FunctionPanel.show
   * @param {AbortSignal} signal aborted when the panel shows something else
   */
  show(name, { sides, unit }, signal) {
    const { file, parameters } = sides.at(-1),
      key = JSON.stringify([name, sides.map((side) => [side.parameters.query, side.parameters.profile_type])]);
    const isRefresh = !file && key === this.key; // then the old details stay until the new ones arrive
    const isFunction = Boolean(name) && !parameters.frames;
    this.name = name;
    this.parameters = parameters;
    this.signal = signal;
    this.key = isFunction && key;
    $('function-past').hidden = Boolean(file) || !isFunction;
    if (!isFunction) {
      $('lines').replaceChildren(
        element('p', { class: 'dim' }, 'Only named functions have source lines and a history.'),
      );
      return;
    }
    if (!isRefresh) this.reset(sides.length);
    Promise.all(sides.map((side, at) => this.sources[at].show(name, side, unit, signal))).then(
      () => isRefresh || revealHottestLine(),
    );
    if (!file) this.showHistory(sides.length > 1 ? 'B' : 'the selected range');
  }

  reset(sides) {
    this.sources =
      sides > 1
        ? [0, 1].map((at) => new FunctionSource(`Source in ${'AB'[at]}`, `side-${at}`))
        : [new FunctionSource('Source')];
    $('lines').replaceChildren(...this.sources.map(({ host }) => host));
    this.recent.host.hidden = this.daily.host.hidden = true;
    this.hasDaily = false;
    $('function-releases').replaceChildren();
    $('where').replaceChildren(element('button', { onclick: () => this.showServices() }, 'Where else does it run?'));
  }

  async showHistory(range) {
    const { signal } = this;
    $('function-notices').replaceChildren();
    try {
      await Promise.all([this.showRecent(range), this.hasDaily || this.showDaily()]);
    } catch (error) {
      if (!signal.aborted)
        $('function-notices').replaceChildren(
          noticeElement(failure('Could not load the history', error, () => this.showHistory(range))),
        );
    }
  }

  async showRecent(range) {
    const {
        name,
        signal,
        parameters: { query, profile_type: type, ...times },
      } = this,
      from = Number(times.from),
      until = Number(times.until);
    const parameters = {
      query,
      profile_type: type,
      from,
      until,
      step: `${Math.max(1, Math.floor((until - from) / RANGE_STEPS))}ms`,
    };
    const timelines = await Promise.all(
      [name, ''].map((functionName) =>
        getPartial('/api/v1/timeline', { ...parameters, function: functionName }, signal),
      ),
    );
    if (!signal.aborted)
      this.recent.show({ from, until, ...sharesOfTimelines(timelines[0], timelines[1], from) }, `Share in ${range}`);
  }

  /** Show the share by day and by release. Skipped unless one service is selected, because it would be slow. */
  async showDaily() {
    const { name, signal } = this,
      service = serviceOf(this.parameters.query),
      until = Date.now();
    if (!service) return;
    const parameters = {
      from: until - HISTORY_MS,
      until,
      query: queryOf(service),
      profile_type: this.parameters.profile_type,
      function: name,
    };
    const history = await getPartial('/api/v1/history', parameters, signal);
    const releases =
      history.series.length &&
      releaseTable(
        await getPartial('/api/v1/history', { ...parameters, group_by: 'version' }, signal).catch(() => history),
      );
    if (signal.aborted) return;
    this.daily.show(dailyShares(history), 'Share of the service in the last 30 days');
    $('function-releases').replaceChildren(releases || '');
    this.hasDaily = true;
  }

  async showServices() {
    const { name, key } = this,
      type = this.parameters.profile_type,
      host = $('where');
    const link = ({ labels, until }) =>
      withParameters(address('/explore'), {
        query: formatSelector(Object.entries(labels).map(([label, value]) => ({ name: label, op: '=', value }))),
        type,
        from: until - HOUR_MS,
        until,
        fn: name,
        tenant: tenant(),
      });
    const show = (content) => {
      if (key === this.key) host.replaceChildren(content);
    };
    $('function-past').focus({ preventScroll: true }); // the button is removed
    show(element('p', { class: 'dim' }, 'Searching…'));
    try {
      const parameters = { function: name, profile_type: type };
      const minutes = Math.floor(Math.min(RECENT_MS, await longestRange()) / MINUTE_MS) - 1;
      const [compacted, recent] = await Promise.all([
        getPartial('/api/v1/occurrences', parameters),
        getPartial('/api/v1/timeline', {
          ...parameters,
          from: `now-${minutes}m`,
          until: 'now',
          step: '1m',
          group_by: 'service_name,version',
        }),
      ]);
      show(serviceTable(servicesOf(compacted, recent), link, recent.sources.complete));
    } catch (error) {
      show(noticeElement(failure('Could not search for the function', error, () => this.showServices())));
    }
  }
}

/** Scroll to the hottest line of the last side if it is out of view, as in a long function. */
function revealHottestLine() {
  const line = $('lines').lastElementChild.querySelector('[open] .hottest');
  if (line?.getBoundingClientRect().bottom > innerHeight) line.scrollIntoView({ block: 'nearest' });
}
