// How the diff page interprets the server's findings about single functions.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { aroundNames, judgement } from '../phlare/diff_cause.js';
import { runtimeAmong } from '../phlare/flame_transforms.js';

const finding = (name, more) => ({ function: name, is_certain: true, is_cause: false, ...more });

test('a change may be noise if the server marks it as uncertain, or if it is unlisted and small', () => {
  const { mayBeChance } = judgement({ findings: [finding('a', {}), finding('b', { is_certain: false })], smallest_change_points: 2 });
  assert.deepEqual([mayBeChance('a', 0.001), mayBeChance('b', 0.5), mayBeChance('c', -0.019), mayBeChance('c', -0.021)], [false, true, true, false]);
});

test('only functions that the server marks as causes are causes', () => {
  const { isCause } = judgement({ findings: [finding('a', { is_cause: true }), finding('b', {})], smallest_change_points: 1 });
  assert.deepEqual(['a', 'b', 'c'].map(isCause), [true, false, false]);
});

test('runtime functions are recognized by name, and JVM functions only in Java profiles', () => {
  const isRuntime = runtimeAmong(['Thread.run', 'shop::cart::add']);
  assert.deepEqual(['Thread.run', 'runtime.mallocgc', 'shop::cart::add', 'place_order'].map(isRuntime), [true, true, false, false]);
  assert.ok(runtimeAmong(['java/lang/Thread.run'])('CompileBroker::compile_method'));
});

test('a message is split at the function names in it, even one-letter names', () => {
  assert.deepEqual(aroundNames('e is new: 4 % of CPU, called from f; 2 more functions changed.', ['e', 'f']), ['', 'e', ' is new: 4 % of CPU, called from ', 'f', '; 2 more functions changed.']);
  assert.deepEqual(aroundNames('a took the place of t and costs as much.', ['a', 't']), ['', 'a', ' took the place of ', 't', ' and costs as much.']);
  assert.deepEqual(aroundNames('/a takes 2 ms, was 1. t grew from 1 % to 9 % of CPU in c.', ['t', 'c']), ['/a takes 2 ms, was 1. ', 't', ' grew from 1 % to 9 % of CPU in ', 'c', '.']);
  assert.deepEqual(aroundNames('The load changed: T went up.', ['T']), ['The load changed: ', 'T', ' went up.']);
  assert.deepEqual(aroundNames('There is too little to compare.', []), ['There is too little to compare.']);
});
