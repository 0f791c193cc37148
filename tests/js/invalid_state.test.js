// Invalid values in the URL are ignored, including names that every JavaScript object has.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isStep, viewOf } from '../../static/phlare/pages/explore/graph_panel.js';
import { VIEW_DEFAULTS, validOptions } from '../../static/phlare/views/diff_view.js';

/** The valid options of a comparison view. */
const CHOICES = {
  view: ['overlay', 'table', 'both', 'side', 'sandwich'],
  mode: ['share', 'absolute'],
  palette: ['blueOrange', 'greenRed'],
  only: ['all', 'grew', 'shrank', 'new', 'gone'],
};
const RUBBISH = ['', 'x', 'toString', '__proto__', 'constructor', '<script>', '💥'];

for (const text of RUBBISH) {
  test(`${JSON.stringify(text)} is not a valid view, mode, palette, filter or step`, () => {
    assert.deepEqual(
      validOptions({ view: text, mode: text, palette: text, only: text, q: text, runtimes: '', fn: '' }, CHOICES),
      { ...VIEW_DEFAULTS, q: text },
    );
    assert.equal(viewOf(text), 'both');
    for (const step of [text, { kind: text }, { kind: text, name: 'a', path: ['a'] }, { kind: 'preset', preset: text }])
      assert.ok(!isStep(step));
  });
}

test('a step without its required fields is invalid', () => {
  for (const step of [
    null,
    7,
    [],
    {},
    { kind: 'focus' },
    { kind: 'focus', name: 7 },
    { kind: 'zoom', path: 'a' },
    { kind: 'zoom', path: [7] },
  ])
    assert.ok(!isStep(step));
  for (const step of [
    { kind: 'focus', name: 'a' },
    { kind: 'zoom', path: [] },
    { kind: 'collapse' },
    { kind: 'preset', preset: 'go' },
  ])
    assert.ok(isStep(step));
});

test('valid options are accepted', () => {
  const options = { view: 'table', mode: 'absolute', palette: 'greenRed', only: 'new', q: '' };
  assert.deepEqual(validOptions(options, CHOICES), options);
  assert.equal(viewOf('tree'), 'tree');
});
