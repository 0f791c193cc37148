// Cards for the groups of /api/v1/alerts/groups: the labels that a rule's alerts share, then a row for each alert.
import { labelList } from '../../controls/label_list.js';
import { cell, element, numberCell } from '../../lib/dom.js';
import { formatCount, exact, quantity } from '../../lib/format.js';
import { since } from '../../lib/server_clock.js';
import { dateTime } from '../../lib/time_range.js';
import { address, tenant, withParameters } from '../../lib/urls.js';

const MAX_ROWS = 8; // until the user expands the card
const PROSE = ['summary', 'description']; // annotations that are shown without their name

/** The URL of the metrics page for an expression. */
export const graphAddress = (query) => withParameters(address('/graph'), { query: query.trim(), tenant: tenant() });

const link = (text, href, more = {}) => href && element('a', { href, ...more }, text);
const runbookLink = (url) => link('Runbook', url, { target: '_blank', rel: 'noreferrer' });
const profilesLink = (path) => link('Profiles', address(path));
const statusBadge = (status, text = status) => element('span', { class: `badge alert-${status}` }, text);
/** The unit is unknown, and a prefix such as M would be mistaken for MiB. */
const valueText = (value) => (Math.abs(value) < 1000 ? quantity(value) : exact(Math.round(value), ''));
export const actions = (...items) => element('span', { class: 'alert-actions' }, items.filter(Boolean));

/** Annotations as paragraphs. The runbook annotation, which is shown as a link, is omitted. */
function annotationTexts(annotations, runbookUrl) {
  const named = Object.entries(annotations).filter(
    ([name, text]) => !PROSE.includes(name) && text.trim() && text.trim() !== runbookUrl,
  );
  return [
    ...PROSE.filter((name) => annotations[name]).map((name) => element('p', {}, annotations[name])),
    ...named.map(([name, text]) => element('p', { class: 'dim' }, `${name}: ${text}`)),
  ];
}

export class AlertCards {
  expanded = new Set();

  /**
   * `onsilence(labels)`: silence the alerts with these labels. `onexpire(silence)`: expire the silence. `onexpand()`:
   * redraw.
   */
  constructor({ onsilence, onexpire, onexpand }) {
    this.onsilence = onsilence;
    this.onexpire = onexpire;
    this.onexpand = onexpand;
  }

  /** The card of one group. It has buttons for silences only if `maySilence`. */
  card(group, maySilence) {
    const {
      id,
      name,
      query,
      alerts,
      annotations,
      labels: { alertname, severity, phlare_measure: measure, ...labels },
    } = group;
    const [first] = alerts;
    const shared = (field) => (alerts.every((alert) => alert[field] === first[field]) ? first[field] : '');
    const common = { runbook: shared('runbook_url'), explore: shared('explore') };
    const counts = ['firing', 'pending', 'silenced'].map((status) => [
      status,
      alerts.filter((alert) => alert.status === status).length,
    ]);
    const silences = new Map(alerts.filter((alert) => alert.silence).map(({ silence }) => [silence.id, silence]));
    const rows =
      alerts.length === 1 ? [{ ...first, labels }] : alerts.slice(0, this.expanded.has(id) ? Infinity : MAX_ROWS);
    return element(
      'article',
      {
        id: `rule-${id}`,
        class: `panel alert-group severity-${first.status === 'silenced' ? 'silenced' : first.level}`,
      },
      element(
        'header',
        {},
        element('h3', {}, name),
        first.severity ? element('span', { class: 'badge' }, first.severity) : null,
        element(
          'span',
          { class: 'dim' },
          counts
            .filter(([, count]) => count)
            .map(([status, count]) => `${count} ${status}`)
            .join(', '),
        ),
        actions(
          runbookLink(common.runbook),
          profilesLink(common.explore),
          link('Graph', graphAddress(query)),
          maySilence &&
            first.status !== 'silenced' &&
            this.silenceButton(group.labels, name, alerts.length > 1 ? 'Silence all' : 'Silence'),
        ),
      ),
      annotationTexts(annotations, common.runbook),
      alerts.length > 1 && labelList(labels),
      element(
        'table',
        { class: 'cards-on-phones' },
        element(
          'thead',
          { class: 'hidden-label' },
          element(
            'tr',
            {},
            ['State', 'Labels', 'Value', 'Began', 'Actions'].map((text) => element('th', { scope: 'col' }, text)),
          ),
        ),
        element(
          'tbody',
          {},
          rows.map((alert) => this.row(group, alert, common, maySilence && alerts.length > 1)),
        ),
      ),
      rows.length < alerts.length &&
        element(
          'button',
          {
            onclick: () => {
              this.expanded.add(id);
              this.onexpand();
            },
          },
          `Show all ${formatCount(alerts.length, 'alert')}`,
        ),
      [...silences.values()].map((silence) => this.silenceNote(silence, maySilence)),
    );
  }

  row(
    group,
    { status, labels, annotations, value, active_ms: activeMs, runbook_url: runbook, explore },
    common,
    maySilence,
  ) {
    return element(
      'tr',
      {},
      cell(statusBadge(status)),
      cell(labelList(labels), annotationTexts(annotations, runbook)),
      numberCell(
        value === null || group.labels.phlare_measure
          ? ''
          : element('span', { title: value }, `value ${valueText(value)}`),
      ),
      numberCell(element('span', { title: dateTime(activeMs) }, `began ${since(activeMs)}`)),
      cell(
        actions(
          !common.runbook && runbookLink(runbook),
          !common.explore && profilesLink(explore),
          maySilence &&
            status !== 'silenced' &&
            this.silenceButton({ ...group.labels, ...labels }, Object.values(labels).join(' '), 'Silence', 'quiet'),
        ),
      ),
    );
  }

  silenceButton(labels, subject, text, style = null) {
    return element(
      'button',
      {
        class: style,
        'aria-label': `${text}: ${subject}`,
        'data-key': JSON.stringify([text, labels]),
        onclick: () => this.onsilence(labels),
      },
      text,
    );
  }

  silenceNote(silence, mayExpire) {
    const { until_ms: untilMs, created_by: author, comment } = silence;
    return element(
      'p',
      { class: 'silence-note' },
      `Silenced until ${dateTime(untilMs)}${author && ` by ${author}`}${comment && `: ${comment}`}`,
      mayExpire &&
        element('button', { 'data-key': silence.id, onclick: () => this.onexpire(silence) }, 'Expire silence'),
    );
  }
}
