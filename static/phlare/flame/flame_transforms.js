// Flame graph transforms: pure functions from graph to graph. flame_trail.js records the applied ones.
//
// A transform is JSON-serialisable, so that it can be stored in a URL. Merging a frame adds its self value to its
// caller; hiding a frame removes its stacks.
// Totals are preserved: hidden runtime frames are merged into their callers, and frames too narrow to draw are still
// counted.
import { follow, pathOf } from './flame_data.js';
import { TreeBuilder, selvesOf, totalsOf } from './flame_tree.js';
import { visible } from './frame_name.js';

/** @typedef {import('./flame_data.js').Graph} Graph */

/**
 * @typedef {{kind: 'focus' | 'hide' | 'merge', name: string} | {kind: 'zoom' | 'subtree', path: string[]}
 *   | {kind: 'collapse' | 'invert'} | {kind: 'preset', preset: string}} Transform
 */

function either(...patterns) {
  return new RegExp(patterns.map(({ source }) => source).join('|'));
}

/** Patterns of runtime frames, as each language's profiler names them. */
export const PRESETS = {
  go: {
    label: 'Go runtime',
    pattern:
      /^(runtime|internal\/runtime|runtime\/internal)(\/[\w/]+)?[.(](?!rs:)|^(gcWriteBarrier|gogo|mcall|morestack)$/,
  },
  python: {
    label: 'Python internals',
    pattern: either(
      /^(_?PyEval_|_?Py[A-Z]\w*_|cfunction_|method_vectorcall|pymain_|<frozen |<module> \(<frozen|importlib\.|_bootstrap)/,
      /^(Thread\.(_bootstrap|_bootstrap_inner|run)$|_GeneratorContextManager|ContextDecorator\.|contextmanager\.<locals>|_WorkItem\.run|BaseEventLoop\.|Handle\._run)/,
      /^(_run_code|_run_module_as_main|_find_and_load|_load_unlocked|_call_with_frames_removed)/,
      /(^|[/ (])(importlib\/_bootstrap|runpy\.py|threading\.py|contextlib\.py|concurrent\/futures\/thread\.py|asyncio\/)/,
    ),
  },
  libc: {
    label: 'libc',
    pattern: either(
      /^(__libc_|__GI_|_start$|__clone|clone3?$|start_thread$|__pthread_|pthread_|_?_?(malloc|free|calloc|realloc|memcpy|memmove|memset|strlen)(_\w+)?$)/,
      /lib(c|pthread)(\.so|-\d)/,
    ),
  },
  jvm: {
    label: 'JVM',
    pattern: either(
      /^(java[./]lang[./]((reflect|invoke)[./]|Thread\.)|jdk[./]internal[./]|sun[./]reflect)/,
      /^(libjvm\.so\b|\w+(<.*>)?::|JVM_|jni_|thread_native_entry|I2C\/C2I|\.?[vi]table )/, // HotSpot itself is C++
    ),
  },
  v8: {
    label: 'V8 and Node internals',
    pattern: either(
      /^:?\((program|garbage collector|idle|root|external)\)|^(Garbage Collection|Node\.js)$|^v8::|^node::|(^|[ (])node:/,
      /^(processTimers|listOnTimeout|processImmediate|processTicksAndRejections|runMicrotasks|runNextTicks|executeUserEntryPoint)$|^Module\.(_|load$|require$)/,
    ),
  },
};

/**
 * A predicate for the runtime functions among `names`. HotSpot frames look like any other C++, so the JVM patterns
 * apply only if there are Java frames.
 */
export function runtimeAmong(names) {
  const hasJava = names.some((name) => /^(javax?|jdk)[./]/.test(name));
  const patterns = Object.entries(PRESETS)
    .filter(([preset]) => preset !== 'jvm' || hasJava)
    .map(([, { pattern }]) => pattern);
  return (name) => patterns.some((pattern) => pattern.test(name));
}

/** Functions from (profile, transform, drawn) to a profile. Zooming and inverting change only the view. */
/** @type {Record<Transform['kind'], (profile: Graph, transform: any, drawn: Graph) => Graph>} */
const APPLY = {
  zoom: (profile) => profile,
  invert: (profile) => profile,
  focus: (profile, { name }, { inverted }) =>
    inverted
      ? withStacks(profile, under(profile, name))
      : remap(profile, -1, (tree, node, above, own) =>
          above >= 0 ? tree.child(above, own) : profile.names[own] === name ? tree.child(0, own) : -1,
        ),
  subtree: (profile, { path }, drawn) => {
    const top = follow(drawn, path);
    if (!top) return profile;
    if (drawn.inverted) return withStacks(profile, endingWith(profile, pathOf(drawn, top)));
    return remap(profile, -1, (tree, node, above, own) =>
      above >= 0 || node === top ? tree.child(Math.max(0, above), own) : -1,
    );
  },
  hide: (profile, { name }) =>
    remap(profile, 0, (tree, node, above, own) =>
      above < 0 || profile.names[own] === name ? -1 : tree.child(above, own),
    ),
  merge: (profile, transform) => merge(profile, mergedBy(transform)),
  preset: (profile, transform) => merge(profile, mergedBy(transform)),
  collapse: (profile) =>
    remap(profile, 0, (tree, node, above, own) => {
      let same = above;
      while (same > 0 && tree.name[same] !== own) same = tree.parent[same];
      return same > 0 ? same : tree.child(above, own);
    }),
};

/**
 * @param {Graph} profile with callers above callees
 * @param {Transform} transform
 * @param {Graph} drawn the graph that paths refer to; focusing in an inverted graph preserves whole stacks and self
 *   values
 * @returns {Graph}
 */
export function applyTransform(profile, transform, drawn = profile) {
  return APPLY[transform.kind](profile, transform, drawn);
}

/** A predicate for the names of frames that a transform merges into their callers. */
export function mergedBy({ kind, name, preset }) {
  return kind === 'merge'
    ? (candidate) => candidate === name
    : kind === 'preset'
      ? (candidate) => PRESETS[preset].pattern.test(candidate)
      : () => false;
}

/** The breadcrumb of a transform. */
export function labelOf(transform) {
  const name = visible(transform.name ?? transform.path?.at(-1) ?? '');
  return {
    zoom: () => name,
    focus: () => `Focus: ${name}`,
    subtree: () => `Focus subtree: ${name}`,
    hide: () => `Hide: ${name}`,
    merge: () => `Merge: ${name}`,
    collapse: () => 'Collapse recursion',
    invert: () => 'Invert call tree',
    preset: () => `Hide ${PRESETS[transform.preset].label}`,
  }[transform.kind]();
}

/**
 * Map each node, parents first, to a node of a new tree, and sum the values there.
 * @param {number} root where the root's own value goes: 0, or -1 to leave it out
 * @param {(tree: TreeBuilder, node: number, above: number, name: number) => number} placeOf `above` is the parent's new
 *   node; -1 drops a node
 * @param {(tree: TreeBuilder) => void} more adds further nodes
 */
export function remap(graph, root, placeOf, more = () => {}) {
  const { count, parent, name } = graph;
  const tree = new TreeBuilder(graph);
  const place = new Int32Array(count);
  place[0] = root;
  if (root >= 0) tree.add(root, 0);
  for (let node = 1; node < count; node++) {
    const to = (place[node] = placeOf(tree, node, place[parent[node]], name[node]));
    if (to >= 0) tree.add(to, node);
  }
  more(tree);
  return tree.layOut();
}

/**
 * Keep only the stacks that end at the given nodes, starting from their entry point.
 * @param {Uint8Array} ends 1 for each of these nodes
 */
function withStacks(graph, ends) {
  const { count, parent, name } = graph;
  const isNeeded = ends.slice();
  for (let node = count - 1; node > 0; node--) if (isNeeded[node]) isNeeded[parent[node]] = 1;
  const tree = new TreeBuilder(graph);
  const place = new Int32Array(count);
  for (let node = 0; node < count; node++) {
    if (node && isNeeded[node]) place[node] = tree.child(place[parent[node]], name[node]);
    if (ends[node]) tree.add(place[node], node);
  }
  return tree.layOut();
}

/** The nodes of a function and of all its callees. */
function under({ count, parent, name, names }, functionName) {
  const found = new Uint8Array(count);
  for (let node = 1; node < count; node++)
    found[node] = found[parent[node]] || names[name[node]] === functionName ? 1 : 0;
  return found;
}

/** The leaf nodes of the stacks that end with the given frames, which are listed innermost first. */
function endingWith({ count, parent, name, names, self }, path) {
  const found = new Uint8Array(count);
  for (let node = 1; node < count; node++) {
    let at = 0;
    if (self[node])
      for (let frame = node; frame > 0 && at < path.length && names[name[frame]] === path[at]; frame = parent[frame])
        at++;
    found[node] = at === path.length ? 1 : 0;
  }
  return found;
}

/** Leave out frames; their values go to their callers. */
function merge(graph, matches) {
  const gone = Uint8Array.from(graph.names, (name) => (matches(name) ? 1 : 0));
  return remap(graph, 0, (tree, node, above, own) => (gone[own] ? above : tree.child(above, own)));
}

/**
 * Invert a profile: the first level has the functions by self value, with their callers below. A frame's width is part
 * of the self value of its first-level function, so it counts as self only on that level.
 */
export function invertGraph(profile) {
  const tree = new TreeBuilder(profile);
  for (let node = 0; node < profile.count; node++)
    if (profile.self[node]) tree.add(upwards(tree, profile, node, 0), node);
  const graph = tree.layOut(),
    totals = totalsOf(graph);
  selvesOf(graph).forEach((self, index) => {
    for (let node = 1; node < graph.count; node++) self[node] = graph.parent[node] ? 0 : totals[index][node];
  });
  return Object.assign(graph, { inverted: true });
}

function upwards(tree, { parent, name }, node, place) {
  for (; node > 0; node = parent[node]) place = tree.child(place, name[node]);
  return place;
}

/**
 * The callers and callees of a function, each merged over all call sites and rooted at the function. For a recursive
 * function, the callers are those of the outermost call.
 * @returns {{callers: Graph, callees: Graph}}
 */
export function sandwich(graph, functionName) {
  const { count, name, names, parent } = graph;
  const wanted = names.indexOf(functionName);
  const callers = new TreeBuilder(graph, Math.max(0, wanted)),
    callees = new TreeBuilder(graph, Math.max(0, wanted));
  const place = new Int32Array(count).fill(-1),
    totals = totalsOf(graph);
  for (let node = 1; node < count; node++) {
    const above = place[parent[node]];
    if (above >= 0) place[node] = callees.child(above, name[node]);
    else if (name[node] === wanted) {
      place[node] = 0;
      callers.add(upwards(callers, graph, parent[node], 0), node, totals);
    }
    if (place[node] >= 0) callees.add(place[node], node);
  }
  return { callers: callers.layOut(), callees: callees.layOut() };
}
