// How the diff page interprets the server's findings about single functions.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runtimeAmong } from '../../static/phlare/flame/flame_transforms.js';
import { changeRows, judgement } from '../../static/phlare/pages/diff/diff_cause.js';

const finding = (name, more) => ({ function: name, is_certain: true, is_cause: false, ...more });

test('a change may be noise if the server marks it as uncertain, or if it is unlisted and small', () => {
  const { mayBeChance } = judgement({
    findings: [finding('a', {}), finding('b', { is_certain: false })],
    smallest_change_points: 2,
  });
  assert.deepEqual(
    [mayBeChance('a', 0.001), mayBeChance('b', 0.5), mayBeChance('c', -0.019), mayBeChance('c', -0.021)],
    [false, true, true, false],
  );
});

test('only functions that the server marks as causes are causes', () => {
  const { isCause } = judgement({
    findings: [finding('a', { is_cause: true }), finding('b', {})],
    smallest_change_points: 1,
  });
  assert.deepEqual(['a', 'b', 'c'].map(isCause), [true, false, false]);
});

test('runtime functions are recognized by name, and JVM functions only in Java profiles', () => {
  const isRuntime = runtimeAmong(['Thread.run', 'shop::cart::add']);
  assert.deepEqual(['Thread.run', 'runtime.mallocgc', 'shop::cart::add', 'place_order'].map(isRuntime), [
    true,
    true,
    false,
    false,
  ]);
  assert.ok(runtimeAmong(['java/lang/Thread.run'])('CompileBroker::compile_method'));
});

test('each changed measure of a route is a row, and a cause is named once', () => {
  const handlers = [
    {
      label: 'route',
      name: '/cart',
      method: 'GET',
      duration_change: 'grew',
      query_change: 'grew',
      cpu_change: null,
      cause: {
        function: 'load',
        file: 'shop/cart.py',
        line: 7,
        detail: 'SELECT ?',
        caller: { file: 'a.py', line: 2 },
        upgrade: { package: 'orm', left: '1', right: '2' },
      },
      left: { duration_ns: 5e6, queries: 2 },
      right: { duration_ns: 18.001e9, queries: 40 },
    },
  ];
  const shares = { is_cause: true, left_share: 0.1, right_share: 0.4, callers: ['main'] };
  const findings = [
    finding('load', shares),
    finding('render', shares),
    finding('parse', { ...shares, within: { caller: 'read', left_share: 0.2, right_share: 0.5 } }),
    finding('main', {}),
  ];
  assert.deepEqual(
    changeRows({ handlers, findings }).map((row) => Object.values(row).join('|')),
    [
      'GET /cart|queries per call|2|40|load|cart.py:7, called from a.py:2, SELECT ?, orm 1 → 2',
      'GET /cart|mean duration|5 ms|18 s||',
      'All code|share|10.0 %|40.0 %|render|called from main',
      'read|share|20.0 %|50.0 %|parse|',
    ],
  );
});
