import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULTS, comparison, topParameters } from '../../static/phlare/pages/explore/explore_query.js';
import { ALL_ORIGINS, originsOf, originsText } from '../../static/phlare/query/origins.js';
import { originRows, toggleOrigin } from '../../static/phlare/query/origins_menu.js';

const CHOSEN = { hide: ['library:json', 'file:C:\\app.py'], focus: 'library:re', frames: 'file', code: 'own' };

test('a second click on Hide or Focus undoes the first', () => {
  assert.deepEqual(toggleOrigin(CHOSEN, 'hide', 'library:json'), { hide: ['file:C:\\app.py'] });
  assert.deepEqual(toggleOrigin(ALL_ORIGINS, 'hide', 'library:re'), { hide: ['library:re'] });
  assert.deepEqual(
    [toggleOrigin(CHOSEN, 'focus', 'library:re'), toggleOrigin(CHOSEN, 'focus', 'file:a')],
    [{ focus: '' }, { focus: 'file:a' }],
  );
});

test('the notice describes every active option', () => {
  assert.equal(originsText(ALL_ORIGINS), '');
  assert.equal(
    originsText(CHOSEN),
    'Each frame is a file. Only stacks through re; percentages are relative to these stacks. Merged into callers: json, C:\\app.py.',
  );
});

test('the options apply to tables and comparisons', () => {
  const values = { ...DEFAULTS, ...CHOSEN };
  assert.deepEqual(originsOf(topParameters(values, 1e12)), CHOSEN);
  assert.deepEqual(originsOf(comparison(values, 1e12, '{}', '{}')), CHOSEN);
});

test('libraries are sorted by their largest share, with one side or two', () => {
  assert.deepEqual(
    originRows({
      total: 8,
      functions: [
        { name: 'a', total: 2 },
        { name: 'b', total: 4 },
      ],
    }),
    [
      { name: 'b', shares: [0.5] },
      { name: 'a', shares: [0.25] },
    ],
  );
  assert.deepEqual(
    originRows({ left_total: 0, right_total: 4, functions: [{ name: 'a', left_total: 0, right_total: 1 }] }),
    [{ name: 'a', shares: [0, 0.25] }],
  );
});
