// Joins two flame graphs into a diff graph and extracts one side again, without DOM. Graphs are columns, as
// flame_data.js decodes them.
import { remap } from './flame_transforms.js';
import { TreeBuilder, numbering, assignPositions } from './flame_tree.js';

/** @typedef {import('./flame_data.js').Graph} Graph */

/**
 * Join two graphs into a diff graph, as the server does for two queries.
 * @param {Graph} left
 * @param {Graph} right
 */
export function joinGraphs(left, right) {
  const names = [];
  const numberOf = numbering(names);
  const tree = new TreeBuilder({ names, sides: {} }, numberOf(left.names[left.name[0]]));
  tree.addGraph(left, numberOf, [0, 1]);
  tree.addGraph(right, numberOf, [0, 2]);
  return tree.layOut();
}

/** One side of a diff graph as a plain flame graph: 0 is the left side, 1 the right. */
export function sideOf(graph, side) {
  const { sides } = graph;
  const [self, total] = side ? [sides.rightSelf, sides.right] : [sides.leftSelf, sides.left];
  return remap({ ...graph, self, sides: null }, 0, (tree, node, above, own) =>
    above >= 0 && total[node] ? tree.child(above, own) : -1,
  );
}

/**
 * Normalise a diff graph so that each side takes half of the width: a frame is as wide as the mean of its two shares.
 * The values of the sides are unchanged. A graph with an empty side is returned as it is.
 */
export function byShares(graph) {
  const { count, sides } = graph,
    whole = sides.left[0] + sides.right[0];
  if (!sides.left[0] || !sides.right[0]) return graph;
  const [ofLeft, ofRight] = [whole / 2 / sides.left[0], whole / 2 / sides.right[0]];
  const weighed = (left, right) => left.map((value, node) => value * ofLeft + right[node] * ofRight);
  return assignPositions({
    ...graph,
    x: new Float64Array(count),
    total: weighed(sides.left, sides.right),
    self: weighed(sides.leftSelf, sides.rightSelf),
  });
}

/** Convert the function rows of a diff graph to the field names of the API. */
export function functionRows(rows) {
  return rows.map(({ name, leftSelf, left, rightSelf, right }) => ({
    name,
    left_self: leftSelf,
    left_total: left,
    right_self: rightSelf,
    right_total: right,
  }));
}
