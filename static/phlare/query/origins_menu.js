// The list of the libraries or files of a profile, each with its share and buttons to hide it or focus on it.
import { visible } from '../flame/frame_name.js';
import { $, element, refill } from '../lib/dom.js';
import { formatCount, percent } from '../lib/format.js';
import { failure, noticeElement } from '../lib/notices.js';
import { getPartial } from '../lib/requests.js';

const MAX_ROWS = 100;
const MAX_LISTED = 10_000; // the API's limit

/**
 * Names with one share per side, largest first.
 * @param response of /api/v1/top or /api/v1/diff/top
 */
export function originRows(response) {
  const sides = 'total' in response ? ['total'] : ['left_total', 'right_total'];
  return response.functions
    .map((row) => ({ name: row.name, shares: sides.map((side) => row[side] / (response[side] || 1)) }))
    .sort((a, b) => Math.max(...b.shares) - Math.max(...a.shares));
}

/** The state change for a click on Hide or Focus; a second click undoes it. */
export function toggleOrigin({ hide, focus }, action, origin) {
  if (action === 'focus') return { focus: focus === origin ? '' : origin };
  return { hide: hide.includes(origin) ? hide.filter((hidden) => hidden !== origin) : [...hide, origin] };
}

export class OriginsMenu {
  rows = [];

  /**
   * @param page `state`: the page's PageState; `change(changes)`; `tableRequest()`: path and parameters of the page's
   *   table of functions
   */
  constructor(host, page) {
    host.append($('origins-menu').content.cloneNode(true));
    const [kind, grouping, filter] = host.querySelectorAll('select, input');
    this.page = page;
    this.kind = kind;
    this.filter = filter;
    this.list = host.querySelector('ul');
    this.note = host.querySelector('[role="status"]');
    const { frames } = page.state.values;
    kind.value = frames === 'file' ? 'file' : 'library';
    grouping.checked = Boolean(frames);
    // These name frames.
    const group = () => page.change({ frames: grouping.checked ? kind.value : '', steps: '', fn: '' });
    grouping.onchange = group;
    kind.onchange = () => {
      if (grouping.checked) group();
      this.load();
    };
    filter.oninput = () => this.draw();
    filter.focus();
    this.load();
  }

  async load() {
    const kind = this.kind.value,
      [path, parameters] = this.page.tableRequest();
    this.running?.abort();
    const { signal } = (this.running = new AbortController());
    this.rows = null;
    this.list.replaceChildren();
    this.note.textContent = 'Loading…';
    try {
      this.rows = originRows(
        await getPartial(
          path,
          { ...parameters, hide: [], focus: '', code: '', frames: kind, limit: MAX_LISTED },
          signal,
        ),
      );
      this.draw();
    } catch (error) {
      if (!signal.aborted)
        this.note.replaceChildren(noticeElement(failure('Could not load the list', error, () => this.load())));
    }
  }

  draw() {
    if (!this.rows) return;
    const typed = this.filter.value.trim().toLowerCase();
    const found = this.rows.filter(({ name }) => name.toLowerCase().includes(typed));
    refill(this.list, ...found.slice(0, MAX_ROWS).map((row) => this.row(row)));
    const all =
      this.kind.value === 'file'
        ? formatCount(found.length, 'file')
        : formatCount(found.length, 'library', 'libraries');
    this.note.textContent = `${found.length > MAX_ROWS ? `${MAX_ROWS} of ` : ''}${all}. Shares include callees.`;
  }

  row({ name, shares }) {
    const { state, change } = this.page,
      origin = `${this.kind.value}:${name}`,
      called = visible(name);
    const button = (text, action, isOn) =>
      element(
        'button',
        {
          'aria-label': `${text} ${called}`,
          'aria-pressed': isOn,
          onclick: () => {
            change(toggleOrigin(state.values, action, origin));
            this.draw();
          },
        },
        text,
      );
    return element(
      'li',
      {},
      element('span', { class: 'origin' }, called),
      element('span', { class: 'number dim' }, shares.map(percent).join(' → ')),
      button('Hide', 'hide', state.values.hide.includes(origin)),
      button('Focus', 'focus', state.values.focus === origin),
    );
  }
}
