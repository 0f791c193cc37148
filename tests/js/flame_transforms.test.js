// Each graph transform, compared with the same operation on plain stacks.
import assert from 'node:assert/strict';
import test from 'node:test';
import { decode } from '../../static/phlare/flame/flame_data.js';
import { PRESETS, invertGraph, labelOf, sandwich, applyTransform } from '../../static/phlare/flame/flame_transforms.js';
import { responseOf, randomStacks, stacksOf, summed } from './stacks.js';

const SEEDS = Array.from({ length: 40 }, (_, index) => index + 1);

function folded(path) {
  const kept = [];
  for (const name of path) {
    const at = kept.indexOf(name);
    if (at >= 0) kept.length = at + 1;
    else kept.push(name);
  }
  return kept;
}

const startsWith = (path, start) => start.every((name, index) => name === path[index]);

/** Each transform and its effect on the path of a stack; null drops the stack. */
const CASES = [
  [{ kind: 'focus', name: 'b' }, (path) => (path.includes('b') ? path.slice(path.indexOf('b')) : null)],
  [{ kind: 'focus', name: 'nobody' }, () => null],
  [{ kind: 'hide', name: 'b' }, (path) => (path.includes('b') ? null : path)],
  [{ kind: 'merge', name: 'b' }, (path) => path.filter((name) => name !== 'b')],
  [{ kind: 'collapse' }, folded],
  [{ kind: 'zoom', path: ['a'] }, (path) => path],
];

for (const sides of [1, 2]) {
  for (const [transform, onPath] of CASES) {
    test(`${labelOf(transform)} (${transform.kind}), ${sides} sides`, () => {
      for (const seed of SEEDS) {
        const stacks = randomStacks(seed, { sides });
        const graph = decode(responseOf(stacks));
        const before = stacksOf(graph);
        const expected = stacks.map(({ path, values }) => ({ path: onPath(path), values })).filter(({ path }) => path);
        assert.deepEqual(stacksOf(applyTransform(graph, transform)), summed(expected));
        assert.deepEqual(stacksOf(graph), before, 'the graph itself is left alone');
      }
    });
  }

  test(`a transformed graph has the same layout as the server's, ${sides} sides`, () => {
    for (const seed of SEEDS) {
      const graph = decode(responseOf(randomStacks(seed, { sides })));
      const again = applyTransform(graph, { kind: 'merge', name: 'nobody' });
      for (const column of ['x', 'total', 'self', 'parent', 'first', 'offsets'])
        assert.deepEqual(again[column], graph[column], column);
      assert.deepEqual(again.sides, graph.sides);
    }
  });
}

test('focusing on a subtree keeps only the descendants of that frame', () => {
  for (const seed of SEEDS) {
    const stacks = randomStacks(seed);
    const { path } = stacks[0];
    const start = path.slice(0, Math.ceil(path.length / 2));
    const kept = stacks
      .filter((one) => startsWith(one.path, start))
      .map((one) => ({ ...one, path: one.path.slice(start.length - 1) }));
    assert.deepEqual(
      stacksOf(applyTransform(decode(responseOf(stacks)), { kind: 'subtree', path: start })),
      summed(kept),
    );
  }
});

test('a sandwich shows callers and callees, and counts recursion once', () => {
  for (const seed of SEEDS) {
    const stacks = randomStacks(seed, { sides: 2 });
    const { callers, callees } = sandwich(decode(responseOf(stacks)), 'b');
    const through = stacks.filter(({ path }) => path.includes('b'));
    const up = through.map(({ path, values }) => ({ path: path.slice(0, path.indexOf('b')).reverse(), values }));
    const down = through.map(({ path, values }) => ({ path: path.slice(path.indexOf('b') + 1), values }));
    assert.deepEqual(stacksOf(callers), summed(up));
    assert.deepEqual(stacksOf(callees), summed(down));
    assert.equal(callers.total[0], callees.total[0]);
    if (through.length) assert.equal(callees.names[callees.name[0]], 'b');
  }
});

test('the frame "other" stays rightmost', () => {
  const graph = decode(
    responseOf([
      { path: ['z'], values: [1] },
      { path: ['other'], values: [1] },
      { path: ['a'], values: [1] },
    ]),
  );
  const { names, name } = applyTransform(graph, { kind: 'collapse' });
  assert.deepEqual(
    [...name].map((index) => names[index]),
    ['total', 'a', 'z', 'other'],
  );
});

const RUNTIME = {
  go: [
    ['runtime.mallocgc', 'runtime.(*mheap).alloc', 'runtime/internal/atomic.Load', 'internal/runtime/maps.(*Map).get'],
    ['main.runtime', 'net/http.(*conn).serve', 'runtimes.Start', 'myruntime.f'],
  ],
  python: [
    ['_PyEval_EvalFrameDefault', 'PyEval_EvalCode', '<frozen importlib._bootstrap> _find_and_load', 'threading.py run'],
    ['app/views.py handler', 'mythreading.py run', 'PyramidView'],
  ],
  libc: [
    ['__libc_start_main', 'malloc', '__GI___poll', 'start_thread', 'clone3'],
    ['my_malloc_pool', 'starting', 'cloned'],
  ],
  jvm: [
    ['java.lang.Thread.run', 'java/lang/Thread.run', 'jdk.internal.misc.Unsafe.park', 'JavaCalls::call'],
    ['com.acme.Thread.run', 'java.util.HashMap.get'],
  ],
  v8: [
    ['(program)', '(garbage collector)', 'node:internal/timers listOnTimeout', 'node::Start'],
    ['app.js handler', 'program'],
  ],
};

for (const [preset, [runtime, own]] of Object.entries(RUNTIME)) {
  test(`${PRESETS[preset].label}: merged frames add their values to their callers`, () => {
    const stacks = [...runtime, ...own].map((name, index) => ({ path: ['main', name], values: [index + 1] }));
    const expected = stacks.map(({ path, values }) => ({ path: runtime.includes(path[1]) ? ['main'] : path, values }));
    assert.deepEqual(
      stacksOf(applyTransform(decode(responseOf(stacks)), { kind: 'preset', preset })),
      summed(expected),
    );
  });
}

test('transforms survive a JSON round trip, as in a URL', () => {
  for (const [transform] of CASES) {
    const graph = decode(responseOf(randomStacks(5)));
    assert.deepEqual(
      stacksOf(applyTransform(graph, JSON.parse(JSON.stringify(transform)))),
      stacksOf(applyTransform(graph, transform)),
    );
  }
});

test('a graph of 5 000 levels can be inverted, collapsed and sandwiched', () => {
  const path = Array.from({ length: 5000 }, (_, index) => `f${index}`);
  const graph = decode({
    names: ['total', ...path],
    levels: Array.from({ length: 5001 }, (_, depth) => [0, 1, depth === 5000 ? 1 : 0, depth]),
  });
  assert.equal(invertGraph(graph).depth, 5001);
  assert.equal(applyTransform(graph, { kind: 'collapse' }).depth, 5001);
  assert.equal(sandwich(graph, 'f2500').callers.depth, 2501);
});
