// The alert form reads back the rules that it writes, and no others.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MEASURES, presetOf, ruleOf } from '../../static/phlare/pages/alerts/alert_presets.js';

function listed(preset, changes = {}) {
  const { alert, expr, labels, annotations } = ruleOf(preset);
  return {
    interval: 60,
    limit: 0,
    rules: [
      { name: alert, query: expr, labels, annotations, duration: 60 * preset.minutes, keepFiringFor: 0, ...changes },
    ],
  };
}

test('every measure survives the round trip, whatever the names', () => {
  for (const [measure, { isOfCalls, isAbsence }] of Object.entries(MEASURES)) {
    for (const scope of [
      {},
      { service_name: 'a"} > 1 {{ . }}\\', ...(isOfCalls && { method: 'GET', route: '/books/{id}' }) },
    ]) {
      for (const threshold of isAbsence ? [0] : [0, 0.007, 7, 12345.678]) {
        const preset = { measure, scope, threshold, minutes: 5 };
        assert.deepEqual(presetOf(listed(preset)), preset);
      }
    }
  }
});

test('a rule that was changed as text is not opened in the form, which would lose the change', () => {
  const preset = { measure: 'failures', scope: { service_name: 'shop' }, threshold: 5, minutes: 0 };
  assert.equal(ruleOf(preset).expr, 'profile_call_failure_ratio{service_name="shop"} > 0.05');
  for (const changes of [
    { query: 'profile_call_failure_ratio{service_name!="shop"} > 0.05' },
    { query: 'up' },
    { keepFiringFor: 60 },
    { labels: { phlare_measure: 'failures', severity: 'page' } },
    { annotations: { summary: 'Other' } },
  ])
    assert.equal(presetOf(listed(preset, changes)), null);
});

test('a duration rule for any endpoint leaves out streams, and one of version 0.9 still opens in the form', () => {
  const preset = { measure: 'duration', scope: { service_name: 'shop' }, threshold: 300, minutes: 5 };
  assert.equal(
    ruleOf(preset).expr,
    'profile_call_duration_seconds{service_name="shop", quantile="0.95", call_kind!="stream"} > 0.3',
  );
  assert.deepEqual(
    presetOf(listed(preset, { query: 'profile_call_duration_seconds{service_name="shop", quantile="0.95"} > 0.3' })),
    preset,
  );
});
