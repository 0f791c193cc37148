// Replaces a subtree of a graph with the same subtree at full depth.
import { follow } from './flame_data.js';
import { remap } from './flame_transforms.js';
import { numbering } from './flame_tree.js';

/** @typedef {import('./flame_data.js').Graph} Graph */

/** Whether the server omitted small frames below a frame. */
export function hasHidden({ names, name, first, total }, node) {
  const other = names.indexOf('other');
  if (other < 0) return false;
  for (const at = [node]; at.length;) {
    const current = at.pop();
    if (name[current] === other && total[current]) return true;
    for (let child = first[current]; child < first[current + 1]; child++) at.push(child);
  }
  return false;
}

/**
 * @param {Graph} graph
 * @param {string[]} path names from below the root to the frame
 * @param {Graph} deep only the stacks that begin with this path
 * @returns {Graph} the graph with everything under that frame from `deep`
 */
export function withSubtree(graph, path, deep) {
  const top = follow(graph, path),
    names = [...graph.names];
  if (!top) return graph; // a newer response may not have the frame
  return remap(
    { ...graph, names },
    0,
    (tree, node, above, own) => (above < 0 || node === top ? -1 : tree.child(above, own)),
    (tree) => tree.addGraph(deep, numbering(names), [0]),
  );
}
