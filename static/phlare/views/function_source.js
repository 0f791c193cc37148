// The source of a function with the cost of each line, for one set of profiles.
import { visible } from '../flame/frame_name.js';
import { element, refill } from '../lib/dom.js';
import { formatCount, percent, quantity } from '../lib/format.js';
import { failure, noticeElement } from '../lib/notices.js';
import { getPartial, sendJson } from '../lib/requests.js';
import { formatSelector, including, parseSelector } from '../lib/selector.js';

const hint = (...content) => element('p', { class: 'dim' }, ...content);
const code = (text) => element('code', {}, text);
const hasText = ({ lines }) => lines.some(({ text }) => text !== null);

/** The text of each line, without the indentation that all lines share. */
export function dedent(lines) {
  const indent = Math.min(...lines.filter(({ text }) => text?.trim()).map(({ text }) => text.search(/\S/)));
  return lines.map(({ text }) => text?.slice(indent).trimEnd() ?? '');
}

/** One listing as a table. Shading is relative to its hottest line, percentages to all profiles. */
function lineTable({ lines }, unit, whole) {
  const most = Math.max(...lines.map((line) => line.total_value)),
    texts = dedent(lines);
  const rows = lines.map(({ line, url, self_value: self, total_value: total }, at) => {
    const number = line ? String(line) : '?',
      [indent] = /^\s*/.exec(texts[at]),
      text = texts[at].slice(indent.length);
    const classes = [total === most && 'hottest', at && line > lines[at - 1].line + 1 && 'after-gap']
      .filter(Boolean)
      .join(' ');
    return element(
      'tr',
      { class: classes, style: `--share: ${total / most}` },
      element(
        'th',
        { scope: 'row' },
        url
          ? element(
              'a',
              {
                href: url,
                target: '_blank',
                rel: 'noopener noreferrer',
                'aria-label': `Line ${number} in the repository`,
              },
              number,
            )
          : number,
      ),
      element('td', {}, total ? [quantity(total, unit), ' ', element('small', {}, percent(total / whole))] : []),
      element('td', {}, self ? quantity(self, unit) : ''),
      element(
        'td',
        { style: `--indent: ${indent.replaceAll('\t', '    ').length}` },
        code(indent + (text && visible(text))),
      ),
    );
  });
  const heads = ['Line', 'Total', 'Self', 'Code'].map((head) => element('th', { scope: 'col' }, head));
  return element(
    'table',
    { class: 'listing' },
    element('thead', {}, element('tr', {}, heads)),
    element('tbody', {}, rows),
  );
}

/** What to know about the listings of a response, and how to get the code if they lack it. */
function hints({ listings, releases = [], has_repository: hasRepository, sources }, isFile) {
  const withText = listings.filter(hasText),
    isPython = listings.some(({ file }) => file.endsWith('.py'));
  return [
    sources?.complete === false && hint('Partial result: some sources did not respond.'),
    new Set(withText.map(({ file }) => file)).size < withText.length &&
      hint('The code changed in this time range. Each version is listed with its own cost.'),
    releases.length > 1 &&
      !withText.length &&
      hint(
        `These line numbers mix ${formatCount(releases.length, 'release')}. Select one to see its own lines${hasRepository ? ' with links' : ''}.`,
      ),
    !withText.length &&
      !isFile &&
      isPython &&
      hint(
        'To see the code here, profile with ',
        code('phlare run --source'),
        ' or ',
        code('PHLARE_AGENT_SOURCE=1'),
        '. The profiler then sends the text of hot functions.',
      ),
    !withText.length &&
      !isFile &&
      !hasRepository &&
      hint(
        'To link these lines to a repository, send the labels ',
        code('service_repository'),
        ' and ',
        code('service_git_ref'),
        ', or set ',
        code('source_repositories'),
        '.',
      ),
  ].filter(Boolean);
}

/** The listings of a response of /api/v1/function or /api/v1/inspect/function, or the reason why there are none. */
function listingsOf(response, unit, isFile) {
  const listings = response.listings.filter(({ file, lines }) => file || lines.some(({ line }) => line));
  if (!listings.length)
    return [
      hint(
        response.listings.length
          ? 'These profiles have no source location for this function.'
          : 'This function is not in these profiles.',
      ),
    ];
  const first = listings.find(hasText) ?? listings[0];
  const title = (listing) =>
    [
      listing.file ? visible(listing.file) : 'Unknown file',
      quantity(listing.total_value, unit),
      hasText(first) && !hasText(listing) && 'profiles without source text',
    ]
      .filter(Boolean)
      .join(' · ');
  return [
    ...listings.map((listing) =>
      element(
        'details',
        { open: listing === first },
        element('summary', {}, title(listing)),
        lineTable(listing, unit, response.whole),
        listing.assumed_value > 0 &&
          hint(
            `Includes ${quantity(listing.assumed_value, unit)} from profiles without source text, matched by line number.`,
          ),
      ),
    ),
    ...hints({ ...response, listings }, isFile),
  ];
}

export class FunctionSource {
  /**
   * @param {string} title
   * @param {string} [style] a CSS class
   */
  constructor(title, style) {
    this.choice = element('span');
    this.body = element('div', {}, hint('Loading…'));
    this.host = element(
      'div',
      { class: style },
      element('div', { class: 'controls' }, element('h3', {}, title), this.choice),
      this.body,
    );
  }

  /**
   * Load and show the source. A selected release stays selected.
   * @param {import('./function_panel.js').Side} side
   */
  async show(name, side, unit, signal) {
    const { file, note } = side,
      { releaseQuery } = this,
      turn = (this.turn = {});
    const parameters = {
      ...side.parameters,
      hide: '',
      focus: '',
      frames: '',
      max_nodes: '',
      function: name,
      ...(releaseQuery && { query: releaseQuery }),
    };
    this.reload = () => this.show(name, side, unit, signal);
    try {
      const response = await (file
        ? sendJson('POST', '/api/v1/inspect/function', {
            parameters,
            body: file,
            headers: { 'Content-Type': 'application/octet-stream' },
            signal,
          })
        : getPartial('/api/v1/function', parameters, signal));
      if (signal.aborted || turn !== this.turn) return;
      if (!releaseQuery) this.offerReleases(response, parameters.query);
      const isTotal = releaseQuery && unit.calls; // the calls are those of all releases
      const notes = [note, isTotal && 'These are totals. For values per call, add the release to the selector.'].filter(
        Boolean,
      );
      refill(
        this.body,
        ...listingsOf(response, isTotal ? unit.name : unit, Boolean(file)),
        ...notes.map((text) => hint(text)),
      );
    } catch (error) {
      if (!signal.aborted && turn === this.turn)
        refill(this.body, noticeElement(failure('Could not load the source', error, this.reload)));
    }
  }

  offerReleases({ release_label: label, releases = [] }, query) {
    const matchers = releases.length > 1 && parseSelector(query);
    if (!matchers) {
      this.choice.replaceChildren(releases[0] ? `Release ${visible(releases[0])}` : '');
      return;
    }
    const option = (value) =>
      new Option(value ? visible(value) : `No ${label}`, formatSelector(including(matchers, label, value)));
    const onchange = ({ target }) => {
      this.releaseQuery = target.value;
      this.reload();
    };
    refill(
      this.choice,
      element('select', { 'aria-label': 'Release', onchange }, new Option('All releases', ''), releases.map(option)),
    );
  }
}
