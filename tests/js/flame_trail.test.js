// Applying and undoing transforms, in the normal and the inverted tree. Function values are the same in both.
import assert from 'node:assert/strict';
import test from 'node:test';
import { decode, follow, functions, pathOf, search } from '../../static/phlare/flame/flame_data.js';
import {
  cutTo,
  appendStep,
  partOf,
  currentView,
  trailOf,
  toggleInversion,
  zoomedOn,
} from '../../static/phlare/flame/flame_trail.js';
import { applyTransform } from '../../static/phlare/flame/flame_transforms.js';
import { valuesOf } from '../../static/phlare/flame/frame_values.js';
import { responseOf, randomStacks, stacksOf, summed } from './stacks.js';

const SEEDS = Array.from({ length: 40 }, (_, index) => index + 1);
const INVERT = { kind: 'invert' };
const trailFor = (stacks) => trailOf(decode(responseOf(stacks)));
const taking = (trail, ...steps) => steps.reduce(appendStep, trail);

/** Total of each node by its path. */
const widths = (graph) =>
  Object.fromEntries(Array.from(graph.total, (total, node) => [pathOf(graph, node).join(';'), total]).slice(1));

/** Return the expected width of each frame in an inverted tree: the sum of all stacks that end in its path. */
function byEnds(stacks) {
  const sums = {};
  for (const { path, values } of stacks)
    path.forEach((_, at) => {
      const end = path
        .slice(path.length - 1 - at)
        .reverse()
        .join(';');
      sums[end] = (sums[end] ?? 0) + values.reduce((a, b) => a + b, 0);
    });
  return sums;
}

for (const sides of [1, 2]) {
  test(`an inverted tree has callers below callees and the same functions, ${sides} sides`, () => {
    for (const seed of SEEDS) {
      const stacks = randomStacks(seed, { sides }),
        trail = trailFor(stacks);
      const { profile, drawn } = currentView(appendStep(trail, INVERT));
      assert.deepEqual(widths(drawn), byEnds(stacks));
      assert.deepEqual(functions(drawn), functions(trail.base));
      assert.equal(profile, trail.base);
      for (const text of ['b', 'c|d']) assert.equal(search(drawn, text).share, search(trail.base, text).share);
    }
  });

  test(`hiding, merging and collapsing commute with inverting, ${sides} sides`, () => {
    for (const step of [{ kind: 'hide', name: 'b' }, { kind: 'merge', name: 'b' }, { kind: 'collapse' }]) {
      for (const seed of SEEDS) {
        const trail = trailFor(randomStacks(seed, { sides }));
        assert.deepEqual(
          widths(currentView(taking(trail, INVERT, step)).drawn),
          widths(currentView(taking(trail, step, INVERT)).drawn),
        );
      }
    }
  });
}

test('focusing in an inverted tree keeps whole stacks, so that self values are preserved', () => {
  for (const seed of SEEDS) {
    const stacks = randomStacks(seed),
      end = stacks[0].path.slice(-2);
    const trail = appendStep(trailFor(stacks), INVERT);
    const left = (step) => stacksOf(currentView(appendStep(trail, step)).profile);
    assert.deepEqual(left({ kind: 'focus', name: 'b' }), summed(stacks.filter(({ path }) => path.includes('b'))));
    assert.deepEqual(
      left({ kind: 'subtree', path: end.slice().reverse() }),
      summed(stacks.filter(({ path }) => path.slice(-end.length).join() === end.join())),
    );
  }
});

test('a frame of an inverted tree reports the total and self of its function, and its own width', () => {
  const trail = trailFor([
    { path: ['main', 'work', 'sort'], values: [5] },
    { path: ['main', 'sort'], values: [2] },
    { path: ['main'], values: [1] },
  ]);
  const { drawn } = currentView(appendStep(trail, INVERT));
  const byName = new Map(functions(drawn).map((row) => [row.name, row]));
  const valuesAt = (...path) =>
    valuesOf(drawn, follow(drawn, path), (name) => byName.get(name)).map(({ label, value }) => [label, value]);
  assert.deepEqual(valuesAt('sort'), [
    ['Total', 7],
    ['Self', 7],
  ]);
  assert.deepEqual(valuesAt('sort', 'main'), [
    ['Total', 8],
    ['Self', 1],
    ['In sort', 2],
  ]);
  assert.deepEqual(valuesAt('main'), [
    ['Total', 8],
    ['Self', 1],
  ]);
});

test('a zoom stays on its frame, or on the nearest remaining ancestor', () => {
  const trail = zoomedOn(
    trailFor([
      { path: ['a', 'b', 'a', 'c'], values: [5] },
      { path: ['a', 'b'], values: [1] },
      { path: ['a', 'd', 'c'], values: [9] },
    ]),
    ['a', 'b', 'a', 'c'],
  );
  for (const [step, zoomed] of [
    [{ kind: 'merge', name: 'b' }, ['a', 'a', 'c']],
    [{ kind: 'merge', name: 'c' }, ['a', 'b', 'a']],
    [{ kind: 'hide', name: 'd' }, ['a', 'b', 'a', 'c']],
    [{ kind: 'hide', name: 'c' }, ['a', 'b']],
    [{ kind: 'hide', name: 'a' }, []],
    [{ kind: 'collapse' }, ['a', 'c']],
    [{ kind: 'focus', name: 'c' }, []],
  ]) {
    const after = appendStep(trail, step);
    assert.deepEqual(currentView(after).zoomed, zoomed, JSON.stringify(step));
    if (zoomed.length)
      assert.deepEqual(
        zoomedOn(after, []).steps.map(({ transform }) => transform),
        [step],
      );
    assert.deepEqual(currentView(cutTo(after, 1)).zoomed, ['a', 'b', 'a', 'c']);
  }
});

test('inverting a zoomed graph inverts only the zoomed part, and preserves its function values', () => {
  for (const seed of SEEDS) {
    const stacks = randomStacks(seed),
      { path } = stacks[0],
      all = trailFor(stacks);
    const zoomed = zoomedOn(all, path.slice(0, 2)),
      after = toggleInversion(zoomed);
    assert.deepEqual(functions(currentView(after).drawn), functions(partOf(zoomed).profile));
    assert.equal(currentView(after).within, path.slice(0, 2).at(-1));
    const ending = zoomedOn(toggleInversion(all), path.slice(-2).reverse());
    assert.deepEqual(functions(currentView(appendStep(ending, INVERT)).drawn), functions(partOf(ending).profile));
    assert.deepEqual(widths(currentView(zoomedOn(after, [])).drawn), widths(currentView(toggleInversion(all)).drawn));
  }
});

test('inverting twice restores the trail', () => {
  const trail = zoomedOn(trailFor(randomStacks(3)), ['a']);
  assert.deepEqual(toggleInversion(toggleInversion(trail)), trail);
  const between = appendStep(toggleInversion(trail), { kind: 'collapse' });
  assert.equal(currentView(toggleInversion(between)).drawn, currentView(between).profile);
});

test('the zoomed part is the subtree of the frame, or in an inverted tree the stacks that end in it', () => {
  const stacks = [
    { path: ['a', 'b'], values: [5] },
    { path: ['b'], values: [1] },
    { path: ['a', 'c'], values: [9] },
  ];
  const partAt = (trail, path) => stacksOf(partOf(zoomedOn(trail, path)).profile);
  assert.deepEqual(partAt(trailFor(stacks), ['a']), { 'a;b': [5], 'a;c': [9] });
  assert.deepEqual(partAt(toggleInversion(trailFor(stacks)), ['b']), { 'a;b': [5], b: [1] });
  assert.deepEqual(partAt(toggleInversion(trailFor(stacks)), ['b', 'a']), { 'a;b': [5] });
});

test('a trail can be extended and truncated, and tracks its zoom', () => {
  const start = trailFor(randomStacks(3));
  const zoomed = appendStep(start, { kind: 'zoom', path: ['a', 'b'] });
  const focused = appendStep(zoomed, { kind: 'focus', name: 'c' });
  assert.deepEqual(
    [start, zoomed, focused].map((one) => currentView(one).zoomed),
    [[], ['a', 'b'], []],
  );
  assert.equal(currentView(zoomed).drawn, start.base);
  assert.deepEqual(
    stacksOf(currentView(focused).drawn),
    stacksOf(applyTransform(start.base, { kind: 'focus', name: 'c' })),
  );
  assert.equal(currentView(cutTo(focused, 1)).drawn, start.base);
  assert.deepEqual([start.steps.length, focused.steps.length], [0, 2]);
});

test('zooming in adds a step, and zooming out removes the deeper steps', () => {
  const pathsOf = (trail) => trail.steps.map(({ transform }) => transform.path);
  const deep = zoomedOn(zoomedOn(trailFor(randomStacks(3)), ['a']), ['a', 'b', 'c']);
  assert.deepEqual(pathsOf(deep), [['a'], ['a', 'b', 'c']]);
  assert.deepEqual(pathsOf(zoomedOn(deep, ['a', 'b'])), [['a'], ['a', 'b']]);
  assert.deepEqual(pathsOf(zoomedOn(deep, ['b'])), [['b']]);
  assert.deepEqual(pathsOf(zoomedOn(deep, [])), []);
});
