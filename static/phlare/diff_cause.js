// The server's summary of what caused a change, shown above the comparison, and the statistical significance of
// changes.
import { element, getJson } from './page.js';

/**
 * Classify functions by a response of /api/v1/compare. Functions that it does not list are classified by size.
 * @returns `isCause(name)` and `mayBeChance(name, change)`, where `change` is a fraction of the total
 */
export function judgement({ findings, smallest_change_points: least }) {
  const known = new Map(findings.map((one) => [one.function, one]));
  return {
    isCause: (name) => Boolean(known.get(name)?.is_cause),
    mayBeChance: (name, change) => (known.has(name) ? !known.get(name).is_certain : 100 * Math.abs(change) < least),
  };
}

/** Split a summary into the leading text, then each function name in the given order with the text that follows it. */
export function aroundNames(sentence, names) {
  const parts = [];
  let rest = sentence;
  for (const name of names.filter(Boolean)) {
    // A short name may also occur inside other words.
    const places = rest.matchAll(parts.length ? /(?<=, called from | took the place of | in )/g : /^|(?<=[.:] )/g);
    const at = [...places].find(({ index }) => rest.startsWith(name, index) && /^[ .,;]/.test(rest.slice(index + name.length)))?.index;
    if (at === undefined) continue;
    parts.push(rest.slice(0, at), name);
    rest = rest.slice(at + name.length);
  }
  return [...parts, rest];
}

export class Cause {
  /**
   * @param host the container of the summary
   * @param {(found: ?object) => void} onjudged receives the judgement, or null while there is none
   * @param {(name: string) => void} onselect a function in the summary was selected
   */
  constructor(host, onjudged, onselect) {
    Object.assign(this, { host, onjudged, onselect, running: null });
  }

  /** Load the summary. The comparison is usable without it, so an error does not fail the page. */
  async load(parameters) {
    this.forget();
    const { signal } = this.running = new AbortController();
    this.say('unknown', 'Looking for the cause…');
    const response = await getJson('/api/v1/compare', { parameters, signal }).catch(() => null);
    if (signal.aborted) return;
    this.host.hidden = !response;
    if (!response) return;
    this.say(response.verdict, response.sentence, response.why_unsure || response.caveat, response.named);
    this.onjudged(judgement(response));
  }

  say(verdict, sentence, why = '', names = []) {
    this.host.className = `panel cause verdict-${verdict}`;
    this.host.hidden = false;
    const link = (name) => element('button', { class: 'function-link', title: 'Source lines, callers and callees', onclick: () => this.onselect(name) }, name);
    this.host.replaceChildren(...aroundNames(sentence, names).map((part, at) => (at % 2 ? link(part) : part)), ...(why && why !== sentence ? [element('small', {}, why)] : []));
  }

  /** Clear the summary, because it does not apply to the next comparison. */
  forget() {
    this.running?.abort();
    this.host.hidden = true;
    this.onjudged(null);
  }
}
