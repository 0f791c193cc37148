// The history of transforms applied to a graph.
//
// Transforms change the stacks, while inverting only changes how they are drawn. So each step has both the drawn graph
// and the non-inverted profile, from which the values of functions are computed.
import { follow, pathOf } from './flame_data.js';
import { invertGraph, mergedBy, applyTransform } from './flame_transforms.js';

/** @typedef {import('./flame_data.js').Graph} Graph */
/** @typedef {import('./flame_transforms.js').Transform} Transform */

/**
 * The view after a step. `zoomed` is the path from below the root to the zoomed frame, empty if not zoomed. `within` is
 * the function that was zoomed on when the graph was inverted, or empty.
 * @typedef {{profile: Graph, drawn: Graph, zoomed: string[], within: string}} Shown
 */

/**
 * Immutable: each step creates a new trail.
 * @typedef {{base: Graph, steps: (Shown & {transform: Transform})[]}} Trail
 */

/** @returns {Trail} */
export const trailOf = (base) => ({ base, steps: [] });

/** @returns {Shown} the view at the end of a trail */
export const currentView = ({ base, steps }) => steps.at(-1) ?? { profile: base, drawn: base, zoomed: [], within: '' };

/** @returns {Trail} one step further */
export function appendStep(trail, transform) {
  const isTurn = transform.kind === 'invert';
  const before = isTurn ? partOf(trail) : currentView(trail);
  const profile = applyTransform(before.profile, transform, before.drawn);
  const isInverted = before.drawn.inverted !== isTurn;
  const drawn = transform.kind === 'zoom' ? before.drawn : isInverted ? invertGraph(profile) : profile;
  return {
    base: trail.base,
    steps: [
      ...trail.steps,
      { transform, profile, drawn, zoomed: zoomAfter(before.zoomed, drawn, transform), within: before.within },
    ],
  };
}

/** @returns {Trail} the trail's first `length` steps */
export const cutTo = ({ base, steps }, length) => ({ base, steps: steps.slice(0, Math.max(0, length)) });

/** @returns {Trail} with the direction reversed; undoes the last step if that was an inversion */
export function toggleInversion(trail) {
  const { steps } = trail;
  return steps.at(-1)?.transform.kind === 'invert'
    ? cutTo(trail, steps.length - 1)
    : appendStep(trail, { kind: 'invert' });
}

/** @returns {Trail} zoomed on a path; zooming to an ancestor of the zoomed frame goes back in the trail */
export function zoomedOn(trail, path) {
  const isAbove = (outer) => outer.length < path.length && outer.every((name, index) => name === path[index]);
  let before = trail;
  while (before.steps.at(-1)?.transform.kind === 'zoom' && !isAbove(currentView(before).zoomed))
    before = cutTo(before, before.steps.length - 1);
  if (path.length) return appendStep(before, { kind: 'zoom', path });
  const { zoomed, within } = currentView(before);
  if (!zoomed.length && !within) return before;
  return before.steps
    .map(({ transform }) => transform)
    .filter(({ kind }) => kind !== 'zoom')
    .reduce(appendStep, trailOf(trail.base));
}

/** @returns {Shown} the zoomed subtree as a separate graph */
export function partOf(trail) {
  const all = currentView(trail),
    { zoomed: path } = all;
  if (!path.length) return all;
  const { profile, drawn } = currentView(appendStep(trail, { kind: 'subtree', path }));
  return { profile, drawn, zoomed: [], within: path.at(-1) };
}

/** The zoom after a step: the same frame, or its nearest remaining ancestor. */
function zoomAfter(zoomed, drawn, transform) {
  const { kind } = transform;
  if (kind === 'zoom') return transform.path;
  if (kind === 'focus' || kind === 'subtree') return []; // these reset the zoom
  const isMerged = mergedBy(transform);
  let node = follow(drawn, kind === 'collapse' ? collapsePath(zoomed) : zoomed.filter((name) => !isMerged(name)));
  while (node > 0 && !drawn.total[node]) node = drawn.parent[node]; // hidden stacks leave frames without a value
  return pathOf(drawn, node);
}

/** A path with direct recursion collapsed. */
function collapsePath(path) {
  const collapsed = [];
  for (const name of path) {
    const at = collapsed.indexOf(name);
    if (at >= 0) collapsed.length = at + 1;
    else collapsed.push(name);
  }
  return collapsed;
}
