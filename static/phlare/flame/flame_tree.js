// Builds trees node by node and lays them out as flame graphs. Shared by all transforms.
import { emptyColumns, withChildren } from './flame_data.js';

const OTHER = 'other'; // the server's name for grouped small frames; always sorted last
const FIRST_SLOTS = 1 << 10;

/**
 * A tree whose nodes are looked up by parent and name in an open-addressing hash table. No object is allocated per
 * node, so hundreds of thousands of nodes take milliseconds. Node 0 is the root.
 */
export class TreeBuilder {
  count = 1;

  /**
   * @param like the graph whose names and sides are used;
   * @param rootName index of the root's name.
   */
  constructor(like, rootName = like.name[0]) {
    this.like = like;
    this.parent = new Int32Array(FIRST_SLOTS);
    this.name = new Uint32Array(FIRST_SLOTS);
    this.selves = selvesOf(like);
    this.sums = this.selves.map(() => new Float64Array(FIRST_SLOTS));
    this.slots = new Int32Array(4 * FIRST_SLOTS).fill(-1);
    this.parent[0] = -1;
    this.name[0] = rootName;
  }

  /** The child of a node by name, created if necessary. */
  child(parent, name) {
    const mask = this.slots.length - 1;
    let slot = slotOf(parent, name) & mask;
    for (let node; (node = this.slots[slot]) >= 0; slot = (slot + 1) & mask) {
      if (this.parent[node] === parent && this.name[node] === name) return node;
    }
    const made = this.count++;
    if (made === this.parent.length) this.grow();
    this.parent[made] = parent;
    this.name[made] = name;
    if (2 * this.count > this.slots.length) this.rehash();
    else this.slots[slot] = made;
    return made;
  }

  grow() {
    const longer = (column) => {
      const made = new column.constructor(2 * column.length);
      made.set(column);
      return made;
    };
    this.parent = longer(this.parent);
    this.name = longer(this.name);
    this.sums = this.sums.map(longer);
  }

  rehash() {
    const slots = new Int32Array(2 * this.slots.length).fill(-1);
    const mask = slots.length - 1;
    for (let node = 1; node < this.count; node++) {
      let slot = slotOf(this.parent[node], this.name[node]) & mask;
      while (slots[slot] >= 0) slot = (slot + 1) & mask;
      slots[slot] = node;
    }
    this.slots = slots;
  }

  /** Add the values of a node of `like` as self values: its self values, or other columns for all sums. */
  add(node, from, columns = this.selves) {
    for (let sum = 0; sum < columns.length; sum++) this.sums[sum][node] += columns[sum][from];
  }

  /**
   * Add a graph that has its own name table. Its self values are added to the columns in `sums`.
   * @param {import('./flame_data.js').Graph} graph
   * @param {(name: string) => number} numberOf returns the index of a name in the tree's name table
   */
  addGraph({ count, parent, name, names, self }, numberOf, sums) {
    const own = Uint32Array.from(names, numberOf);
    const place = new Int32Array(count);
    for (let node = 0; node < count; node++) {
      if (node) place[node] = this.child(place[parent[node]], own[name[node]]);
      for (const sum of sums) this.sums[sum][place[node]] += self[node];
    }
  }

  /**
   * @returns {import('./flame_data.js').Graph} the tree laid out as the server does: self value on the left, children
   * by name.
   */
  layOut() {
    const { order, offsets } = this.byLevel();
    const { like, sums } = this;
    const place = new Uint32Array(this.count); // index of each node in the graph
    for (let at = 0; at < this.count; at++) place[order[at]] = at;
    const graph = emptyColumns(this.count, offsets.length - 1, Boolean(like.sides));
    graph.offsets = offsets;
    graph.names = like.names;
    for (let at = 0; at < this.count; at++) {
      graph.name[at] = this.name[order[at]];
      if (at) graph.parent[at] = place[this.parent[order[at]]];
    }
    const totals = totalsOf(graph);
    selvesOf(graph).forEach((self, index) => sumUp(order, graph.parent, sums[index], self, totals[index]));
    return assignPositions(withChildren(graph));
  }

  /** Nodes level by level, each level in the order of its parents, siblings by name. */
  byLevel() {
    const { count, parent } = this;
    const byName = this.sortedByName();
    const start = new Uint32Array(count + 1);
    for (let node = 1; node < count; node++) start[parent[node] + 1]++;
    for (let node = 0; node < count; node++) start[node + 1] += start[node];
    const fill = start.slice();
    const children = new Uint32Array(count);
    for (const node of byName) if (node) children[fill[parent[node]]++] = node;
    const order = new Uint32Array(count);
    const offsets = [0];
    for (let at = 0, filled = 1; at < filled;) {
      for (const end = filled; at < end; at++) {
        for (let child = start[order[at]]; child < start[order[at] + 1]; child++) order[filled++] = children[child];
      }
      offsets.push(at);
    }
    return { order, offsets: Uint32Array.from(offsets) };
  }

  sortedByName() {
    const rank = ranksOf(this.like.names);
    const start = new Uint32Array(this.like.names.length + 1);
    for (let node = 0; node < this.count; node++) start[rank[this.name[node]] + 1]++;
    for (let index = 0; index < this.like.names.length; index++) start[index + 1] += start[index];
    const sorted = new Uint32Array(this.count);
    for (let node = 0; node < this.count; node++) sorted[start[rank[this.name[node]]]++] = node;
    return sorted;
  }
}

/** The columns of self values: the sum of both sides and, for a diff, each side. */
export const selvesOf = ({ self, sides }) => (sides ? [self, sides.leftSelf, sides.rightSelf] : [self]);
export const totalsOf = ({ total, sides }) => (sides ? [total, sides.left, sides.right] : [total]);

const slotOf = (parent, name) => {
  const mixed = Math.imul(parent, 0x9e3779b1) ^ Math.imul(name + 1, 0x85ebca6b);
  return (mixed ^ (mixed >>> 15)) >>> 0;
};

/** Self values in the graph's order, and totals: a child's total is added to its parent's, last child first. */
function sumUp(order, parent, sums, self, total) {
  for (let at = 0; at < order.length; at++) total[at] = self[at] = sums[order[at]];
  for (let at = order.length - 1; at > 0; at--) total[parent[at]] += total[at];
}

/** A function that returns the index of a name in `names`, appending unknown names. */
export function numbering(names) {
  const places = new Map(names.map((name, index) => [name, index]));
  return (name) => {
    if (!places.has(name)) places.set(name, names.push(name) - 1);
    return places.get(name);
  };
}

/** Fill in `x`, which is initially zero. A frame's self value is on the left, followed by its children. */
export function assignPositions(graph) {
  const { count, x, total, self, first } = graph;
  for (let node = 0; node < count; node++) {
    let left = x[node] + self[node];
    for (let child = first[node]; child < first[node + 1]; child++) {
      x[child] = left;
      left += total[child];
    }
  }
  return graph;
}

const ranks = new WeakMap(); // derived graphs share their name table

function ranksOf(names) {
  let made = ranks.get(names);
  if (made) return made;
  const order = Uint32Array.from(names.keys()).sort((a, b) => {
    const [left, right] = [names[a], names[b]];
    return Number(left === OTHER) - Number(right === OTHER) || (left < right ? -1 : left > right ? 1 : 0);
  });
  made = new Uint32Array(names.length);
  order.forEach((index, place) => {
    made[index] = place;
  });
  ranks.set(names, made);
  return made;
}
