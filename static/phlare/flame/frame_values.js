// The values of a frame, for its tooltip, its menu and screen readers.
import { changeOf, changeTexts, sideText } from './change.js';
import { shortenName, visible } from './frame_name.js';
import { percent, quantity } from '../lib/format.js';

const MAX_CHARS = 24; // maximum length of a name in front of a value

/**
 * One labelled value; `sides` are the values of A and B where two profiles are compared.
 * @typedef {{label: string, value: number, sides: ?number[]}} Value
 */

/**
 * Self and total of a frame. In an inverted tree, a frame's width is the self value of its first-level function when
 * called from here. That value is listed after the function's self and total, which do not depend on the direction.
 * @param {import('./flame_data.js').Graph} graph
 * @param {number} node
 * @param {(name: string) => Columns} [functionOf] returns the flame_data.js row of a function in an inverted graph
 * @returns {Value[]}
 */
export function valuesOf(graph, node, functionOf) {
  const { inverted, name, names, parent } = graph;
  const own = columnsOf(graph, node);
  const { total, self, left, right, leftSelf, rightSelf } = (inverted && node && functionOf(names[name[node]])) || own;
  const values = [
    { label: 'Total', value: total, sides: [left, right] },
    { label: 'Self', value: self, sides: [leftSelf, rightSelf] },
  ];
  if (inverted && parent[node] > 0)
    values.push({
      label: `In ${shortenName(visible(names[name[firstOf(graph, node)]]), MAX_CHARS)}`,
      value: own.total,
      sides: [own.left, own.right],
    });
  return graph.sides ? values : values.map((figure) => ({ ...figure, sides: null }));
}

/**
 * @typedef {{total: number, self: number, left?: number, right?: number, leftSelf?: number, rightSelf?: number}}
 *   Columns
 */

/**
 * The values of a node, with the field names of a function row.
 * @returns {Columns}
 */
function columnsOf({ total, self, sides }, node) {
  return {
    total: total[node],
    self: self[node],
    ...(sides && Object.fromEntries(Object.entries(sides).map(([side, column]) => [side, column[node]]))),
  };
}

/** The first-level ancestor of a node. */
function firstOf({ parent }, node) {
  while (parent[node] > 0) node = parent[node];
  return node;
}

/**
 * Format values on one line.
 * @param {Value[]} values
 * @param {{unit: string, whole: number, mode: import('./change.js').Mode, totals: number[]}} scale the
 *   denominators of shares, and the comparison mode
 */
export function valuesText(values, { unit, whole, mode, totals }) {
  return values
    .map(({ label, value, sides }, at) => {
      const name = at > 1 ? label.replace(/^In/, 'in') : label.toLowerCase();
      if (!sides) return `${name} ${quantity(value, unit)}${at ? '' : `, ${percent(value / (whole || 1))}`}`;
      const [a, b] = sides.map((amount, side) => sideText(amount, totals[side], mode, unit));
      return `${name} A ${a}, B ${b}, ${changeTexts(changeOf(sides[0], sides[1], totals[0], totals[1], mode), mode, unit)[0]}`;
    })
    .join('; ');
}
