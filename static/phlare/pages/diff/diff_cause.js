// The table of what changed and why, shown above the comparison, and the statistical significance of changes.
import { element } from '../../lib/dom.js';
import { percent, quantity } from '../../lib/format.js';
import { getJson } from '../../lib/requests.js';

const MAX_ROWS = 6;
const HEADLINES = { slower: 'B is slower', faster: 'B is faster' };
const time = (value) => quantity(value, 'nanoseconds');
/**
 * The measures of a route: the field that marks a change, the title, the field of each side, and its format. The server
 * prefers causes in the same order.
 * @type {[string, string, string, (value: number) => string][]}
 */
const MEASURES = [
  ['failure_change', 'failed calls', 'failure_rate', percent],
  ['query_change', 'queries per call', 'queries', quantity],
  ['outgoing_call_change', 'outgoing calls per call', 'outgoing_calls', quantity],
  ['sql_time_change', 'SQL time per call', 'sql_ns', time],
  ['outgoing_time_change', 'outgoing time per call', 'outgoing_ns', time],
  ['queue_time_change', 'time in the queue', 'queue_ns', time],
  ['first_byte_time_change', 'time to first byte', 'first_byte_ns', time],
  ['duration_change', 'mean duration', 'duration_ns', time],
  ['cpu_change', 'CPU per call', 'cpu_ns', time],
];
const position = (site) => `${site.file.split('/').pop()}:${site.line}`;
const causeDetail = ({ caller, upgrade, detail, ...site }) =>
  [
    site.file && position(site),
    caller && `called from ${position(caller)}`,
    detail,
    upgrade && `${upgrade.package} ${upgrade.left} → ${upgrade.right}`,
  ]
    .filter(Boolean)
    .join(', ');

/**
 * Classify functions by a response of /api/v1/compare. Functions that it does not list are classified by size.
 * @returns `isCause(name)` and `mayBeChance(name, change)`, where `change` is a fraction of the total
 */
export function judgement({ findings, smallest_change_points: least }) {
  const known = new Map(findings.map((finding) => [finding.function, finding]));
  return {
    isCause: (name) => Boolean(known.get(name)?.is_cause),
    mayBeChance: (name, change) => (known.has(name) ? !known.get(name).is_certain : 100 * Math.abs(change) < least),
  };
}

/**
 * The significant changes in a response of /api/v1/compare: each measure of a route or task, then each function that is
 * a cause.
 * @returns {{what: string, measure: string, before: string, after: string, cause: string, detail: string}[]} `cause` is
 *   a function or empty
 */
export function changeRows({ handlers = [], findings }) {
  const ofHandlers = handlers.flatMap(({ name, method, variant, left, right, is_new: isNew, cause, ...changes }) =>
    MEASURES.filter(([change]) => changes[change]).map(([, measure, field, shown], row) => ({
      what: [method, name, variant && `(${variant})`].filter(Boolean).join(' ') || 'All calls',
      measure,
      before: isNew ? 'no calls' : shown(left[field]),
      after: shown(right[field]),
      cause: (!row && cause?.function) || '',
      detail: !row && cause ? causeDetail(cause) : '',
    })),
  );
  const named = new Set(ofHandlers.map(({ cause }) => cause));
  const ofFunctions = findings
    .filter((finding) => finding.is_cause && !named.has(finding.function))
    .map(({ function: cause, within, callers, ...overall }) => {
      const shares = within ?? overall; // a change of load distorts the overall shares
      return {
        what: within?.caller ?? 'All code',
        measure: 'share',
        before: percent(shares.left_share),
        after: percent(shares.right_share),
        cause,
        detail: !within && callers[0] ? `called from ${callers[0]}` : '',
      };
    });
  return [...ofHandlers, ...ofFunctions];
}

export class Cause {
  running = null;

  /**
   * @param host the container of the summary
   * @param {(found: ?object) => void} onjudged receives the judgement, or null while there is none
   * @param {(name: string) => void} onselect a function in the table was selected
   */
  constructor(host, onjudged, onselect) {
    this.host = host;
    this.onjudged = onjudged;
    this.onselect = onselect;
  }

  /** Load the summary. The comparison is usable without it, so an error does not fail the page. */
  async load(parameters) {
    this.forget();
    const { signal } = (this.running = new AbortController());
    this.say('unknown', 'Looking for the cause…');
    const response = await getJson('/api/v1/compare', { parameters, signal }).catch(() => null);
    if (signal.aborted) return;
    this.host.hidden = !response;
    if (!response) return;
    this.say(
      response.verdict,
      response.sentence,
      [response.why_unsure, response.caveat].filter(Boolean).join(' '),
      response.verdict in HEADLINES ? changeRows(response) : [],
    );
    this.onjudged(judgement(response));
  }

  /** Show the table with the summary folded away, or only the summary if no row can express it. */
  say(verdict, sentence, why = '', rows = []) {
    this.host.className = `panel cause verdict-${verdict}`;
    this.host.hidden = false;
    const parts = rows.length
      ? [this.table(HEADLINES[verdict], rows), element('details', {}, element('summary', {}, 'In words'), sentence)]
      : [sentence];
    this.host.replaceChildren(...parts, ...(why && why !== sentence ? [element('small', {}, why)] : []));
  }

  table(headline, rows) {
    const link = (name) =>
      element(
        'button',
        { class: 'function-link', title: 'Source lines, callers and callees', onclick: () => this.onselect(name) },
        name,
      );
    const omitted = rows.length > MAX_ROWS ? ` (${MAX_ROWS} of ${rows.length})` : '';
    return element(
      'table',
      { class: 'cards-on-phones' },
      element('caption', {}, headline + omitted),
      element(
        'thead',
        {},
        element(
          'tr',
          {},
          ...['Where', 'What', 'A → B', 'Cause'].map((title) => element('th', { scope: 'col' }, title)),
        ),
      ),
      element(
        'tbody',
        {},
        ...rows
          .slice(0, MAX_ROWS)
          .map(({ what, measure, before, after, cause, detail }) =>
            element(
              'tr',
              {},
              element('th', { scope: 'row' }, what),
              element('td', {}, measure),
              element('td', {}, `${before} → ${after}`),
              element(
                'td',
                {},
                ...(cause ? [link(cause), ' '] : []),
                ...(detail ? [element('span', { class: 'dim' }, detail)] : []),
              ),
            ),
          ),
      ),
    );
  }

  /** Clear the summary, because it does not apply to the next comparison. */
  forget() {
    this.running?.abort();
    this.host.hidden = true;
    this.onjudged(null);
  }
}
