// The details of the function in a sandwich view. Loaded on demand.
import { lineTable } from './function_facts.js';
import { element, failure, getPartial, noticeElement } from './page.js';

export { lineTable, releaseTable, serviceTable } from './function_facts.js';
export { FunctionHistory } from './function_history.js';

const MOST_LINES = 40;

/** The source lines of a function on both sides of a comparison, in two tables, since lines move between revisions. */
export class SideLines {
  constructor(host) { this.host = host; }

  /**
   * @param resolved state of the diff page with absolute times
   * @param {boolean} isPart the graphs beside it are filtered
   */
  async show(resolved, name, isPart) {
    this.running?.abort();
    const { signal } = this.running = new AbortController();
    this.host.replaceChildren();
    if (!name) return;
    const ask = (side) => getPartial('/api/v1/function', {
      query: resolved[`${side}_query`], from: resolved[`${side}_from`], until: resolved[`${side}_until`], profile_type: resolved.type, function: name, limit: MOST_LINES,
    }, signal);
    try {
      const responses = await Promise.all(['left', 'right'].map(ask));
      if (signal.aborted) return;
      this.host.replaceChildren(...responses.map((response, at) => element('div', { class: `side-${at}` }, element('strong', {}, 'AB'[at]), lineTable(response, isPart))));
    } catch (error) {
      if (!signal.aborted) this.host.replaceChildren(noticeElement(failure('Could not load source lines', error, () => this.show(resolved, name, isPart))));
    }
  }
}
