// The cause of a change in a sentence, as the server names it, above the comparison; and which changes may be chance.
import { element, getJson } from './page.js';

/**
 * What an answer of /api/v1/compare says of single functions. Those that it does not list are judged by their size.
 * @returns `isCause(name)` and `mayBeChance(name, change)`, of a change in parts of the whole
 */
export function judgement({ findings, smallest_change_points: least }) {
  const known = new Map(findings.map((one) => [one.function, one]));
  return {
    isCause: (name) => Boolean(known.get(name)?.is_cause),
    mayBeChance: (name, change) => (known.has(name) ? !known.get(name).is_certain : 100 * Math.abs(change) < least),
  };
}

/** A sentence in parts: text, then each of the functions that it names in this order, with the text after it. */
export function aroundNames(sentence, names) {
  const parts = [];
  let rest = sentence;
  for (const name of names.filter(Boolean)) {
    const at = parts.length ? rest.search(/(?<=, called from | took the place of )/) : 0; // a short name is also part of other words
    if (!rest.startsWith(name, at)) continue;
    parts.push(rest.slice(0, at), name);
    rest = rest.slice(at + name.length);
  }
  return [...parts, rest];
}

export class Cause {
  /**
   * @param host of the sentence @param {(found: ?object) => void} onjudged is given a judgement, null while there is none
   * @param {(name: string) => void} onselect a function of the sentence was chosen
   */
  constructor(host, onjudged, onselect) {
    Object.assign(this, { host, onjudged, onselect, running: null });
  }

  /** Without an answer the comparison is complete but for this sentence, so its failure is no failure of the page. */
  async load(parameters) {
    this.forget();
    const { signal } = this.running = new AbortController();
    this.say('unknown', 'Looking for the cause…');
    const answer = await getJson('/api/v1/compare', { parameters, signal }).catch(() => null);
    if (signal.aborted) return;
    this.host.hidden = !answer;
    if (!answer) return;
    this.say(answer.verdict, answer.sentence, answer.why_unsure, answer.named);
    this.onjudged(judgement(answer));
  }

  say(verdict, sentence, why = '', names = []) {
    this.host.className = `panel cause verdict-${verdict}`;
    this.host.hidden = false;
    const link = (name) => element('button', { class: 'function-link', title: 'Source lines, callers and callees', onclick: () => this.onselect(name) }, name);
    this.host.replaceChildren(...aroundNames(sentence, names).map((part, at) => (at % 2 ? link(part) : part)), ...(why && why !== sentence ? [element('small', {}, why)] : []));
  }

  /** Say nothing: what was said is not of what is shown next. */
  forget() {
    this.running?.abort();
    this.host.hidden = true;
    this.onjudged(null);
  }
}
