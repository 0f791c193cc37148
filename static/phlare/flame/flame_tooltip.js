// The tooltip of a frame: its values in a small table.
import { changeOf, changeTexts, sideText } from './change.js';
import { visible } from './frame_name.js';
import { placeOf } from './function_places.js';
import { putAt } from '../controls/menu.js';
import { element } from '../lib/dom.js';
import { formatCount, percent, quantity } from '../lib/format.js';

const OFFSET = 14; // pixels from the pointer
const MARGIN = 8;

export class Tooltip {
  shown = '';

  constructor() {
    // Screen readers use the live text of the graph.
    this.element = element('div', { class: 'flame-tooltip', 'aria-hidden': true, hidden: true });
  }

  /**
   * @param {import('./flame.js').Frame} frame
   * @param {import('./flame.js').FlameGraph} flame the frame's graph
   */
  show(frame, flame, x, y) {
    const key = `${frame.node} ${frame.frames} ${flame.zoomedNode} ${placeOf(frame.name)}`;
    if (key !== this.shown || this.element.hidden) {
      this.shown = key;
      this.element.replaceChildren(...contents(frame, flame));
      this.element.hidden = false;
      this.size = [this.element.offsetWidth, this.element.offsetHeight];
    }
    const beside = (at, length, room) => (at + OFFSET + length + MARGIN <= room ? at + OFFSET : at - OFFSET - length);
    const [width, height] = this.size;
    putAt(this.element, beside(x, width, innerWidth), beside(y, height, innerHeight), this.size);
  }

  hide() {
    this.element.hidden = true;
  }
}

function table(head, ...rows) {
  const row = (cells, tag) => element('tr', {}, ...cells.map((cell, at) => element(at ? tag : 'th', {}, cell)));
  return element('table', {}, row(head, 'th'), ...rows.map((cells) => row(cells, 'td')));
}

function contents(frame, flame) {
  const { unit, whole, graph, zoomedNode } = flame;
  const title = element('strong', {}, frame.frames > 1 ? formatCount(frame.frames, 'frame') : visible(frame.name));
  const share = (value, of = whole) => percent(value / (of || 1));
  if (frame.frames > 1) {
    return [
      title,
      element(
        'p',
        {},
        graph.sides
          ? 'Click to zoom in.'
          : `${quantity(frame.total, unit)}, ${share(frame.total)} of total. Click to zoom in.`,
      ),
    ];
  }
  const place = placeOf(frame.name) && element('p', {}, placeOf(frame.name));
  if (graph.sides) return [title, comparison(frame, flame)];
  const view = zoomedNode > 0 ? graph.total[zoomedNode] : 0;
  const rows = frame.values.map(({ label, value }) => [
    label,
    quantity(value, unit),
    ...(view ? [share(value, view)] : []),
    share(value),
  ]);
  return [title, place, table(['', 'Value', ...(view ? ['% of view'] : []), '% of total'], ...rows)];
}

/** The compared values, as in the table beside the graph. In share mode the absolute values are shown below. */
function comparison({ values }, { unit, totals, options: { mode } }) {
  const both = (sides, as) => sides.map((value, side) => sideText(value, totals[side], as, unit));
  const compared = values.map(({ label, sides }) => [
    label,
    ...both(sides, mode),
    ...changeTexts(changeOf(sides[0], sides[1], totals[0], totals[1], mode), mode, unit),
  ]);
  const absolute =
    mode === 'share'
      ? values.map(({ label, sides }) => [`${label}, absolute`, ...both(sides, 'absolute'), '', ''])
      : [];
  return table(['', 'A', 'B', 'Change', ''], ...compared, ...absolute);
}
