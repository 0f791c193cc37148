// Operations on a graph's columns, compared with counting stacks one by one.
import assert from 'node:assert/strict';
import test from 'node:test';
import {
  decode,
  depthOf,
  follow,
  functions,
  literally,
  pathOf,
  search,
  seek,
} from '../../static/phlare/flame/flame_data.js';
import { responseOf, randomStacks, stacksOf, summed } from './stacks.js';

const SEEDS = Array.from({ length: 60 }, (_, index) => index + 1);

function invariants(graph) {
  for (let node = 1; node < graph.count; node++) {
    const above = graph.parent[node];
    assert.equal(depthOf(graph, node), depthOf(graph, above) + 1);
    assert.ok(graph.first[above] <= node && node < graph.first[above + 1]);
    assert.ok(graph.x[above] + graph.self[above] <= graph.x[node]);
    assert.ok(graph.x[node] + graph.total[node] <= graph.x[above] + graph.total[above]);
  }
  for (let node = 0; node < graph.count; node++) {
    let sum = graph.self[node];
    for (let child = graph.first[node]; child < graph.first[node + 1]; child++) sum += graph.total[child];
    assert.equal(graph.total[node], sum);
  }
}

for (const sides of [1, 2]) {
  test(`a response with ${sides} sides is decoded into its stacks`, () => {
    for (const seed of SEEDS) {
      const stacks = randomStacks(seed, { sides });
      const graph = decode(responseOf(stacks));
      invariants(graph);
      assert.deepEqual(stacksOf(graph), summed(stacks));
    }
  });

  test(`a function is counted once per stack, ${sides} sides`, () => {
    for (const seed of SEEDS) {
      const stacks = randomStacks(seed, { sides });
      const rows = functions(decode(responseOf(stacks)));
      const sum = (values) => values.reduce((a, b) => a + b, 0);
      const expected = [...new Set(stacks.flatMap(({ path }) => path))].map((name) => {
        const through = stacks.filter(({ path }) => path.includes(name));
        const ends = stacks.filter(({ path }) => path.at(-1) === name);
        const side = (some, index) => sum(some.map(({ values }) => values[index]));
        const both = {
          name,
          self: sum(ends.map(({ values }) => sum(values))),
          total: sum(through.map(({ values }) => sum(values))),
        };
        return sides === 1
          ? both
          : {
              ...both,
              left: side(through, 0),
              right: side(through, 1),
              leftSelf: side(ends, 0),
              rightSelf: side(ends, 1),
            };
      });
      const byName = (a, b) => (a.name < b.name ? -1 : 1);
      assert.deepEqual(rows.slice().sort(byName), expected.sort(byName));
      rows.reduce((before, row) => (assert.ok(before.self >= row.self), row));
    }
  });
}

test('a search counts each matching stack once', () => {
  for (const seed of SEEDS) {
    const stacks = randomStacks(seed);
    const found = search(decode(responseOf(stacks)), '[AB]');
    const names = new Set(stacks.flatMap(({ path }) => path));
    const total = stacks.reduce((sum, { values }) => sum + values[0], 0);
    const under = stacks
      .filter(({ path }) => path.some((name) => 'ab'.includes(name)))
      .reduce((sum, { values }) => sum + values[0], 0);
    assert.equal(found.functions, Number(names.has('a')) + Number(names.has('b')));
    assert.equal(found.share, under / total);
  }
});

test('an invalid regular expression is searched for literally', () => {
  const graph = decode(responseOf([{ path: ['run(', 'run'], values: [1] }]));
  assert.equal(search(graph, 'RUN(').functions, 1);
  const pasted = 'Foo::bar(int)';
  assert.equal(
    search({ ...graph, names: graph.names.map((name, index) => (index === graph.name[1] ? pasted : name)) }, pasted)
      .functions,
    1,
  );
});

test('an empty name can be searched for', () => {
  const graph = decode({
    names: ['total', '', 'a'],
    levels: [
      [0, 3, 0, 0],
      [0, 1, 1, 1, 0, 2, 2, 2],
    ],
  });
  for (const pattern of [literally(''), `^${literally('')}$`]) assert.equal(search(graph, pattern).share, 1 / 3);
});

test('a literal search finds names with special characters', () => {
  for (const name of [
    'operator[]',
    'main.(*Server).Serve',
    'a|b',
    'f()',
    '$^',
    'x{2}',
    'C:\\run\\d',
    '[unknown]',
    '多+',
    '</script>',
    'שלום?',
  ]) {
    const graph = decode(responseOf([{ path: [name, 'other.function'], values: [1] }]));
    assert.equal(search(graph, literally(name)).functions, 1, name);
    assert.equal(search(graph, `^${literally(name)}$`).functions, 1, name);
  }
});

test('a node is found by its depth and position', () => {
  for (const seed of SEEDS) {
    const graph = decode(responseOf(randomStacks(seed)));
    for (let node = 0; node < graph.count; node++) {
      assert.equal(seek(graph, depthOf(graph, node), graph.x[node]), node);
      assert.equal(seek(graph, depthOf(graph, node), graph.x[node] + graph.total[node] / 2), node);
    }
  }
});

test('a path resolves to the deepest node that exists', () => {
  const graph = decode(responseOf(randomStacks(7)));
  for (let node = 0; node < graph.count; node++) {
    assert.equal(follow(graph, pathOf(graph, node)), node);
    assert.equal(follow(graph, [...pathOf(graph, node), 'nobody']), node);
  }
});

test('an empty response is decoded into a root with the value 0', () => {
  for (const response of [
    { names: null, levels: [] },
    { names: ['total'], levels: [] },
    { names: ['total'], levels: [[0, 0, 0, 0]] },
  ]) {
    const graph = decode(response);
    assert.deepEqual([graph.count, graph.total[0], functions(graph), search(graph, 'a').share], [1, 0, [], 0]);
  }
});
