// The server's own metrics on the status page, all over the same range. The template defines the expressions.
import { MetricStrip, metricParameters } from '../../charts/metric_strip.js';
import { $ } from '../../lib/dom.js';
import { failure, showNotices } from '../../lib/notices.js';
import { getJson } from '../../lib/requests.js';
import { serverNow } from '../../lib/server_clock.js';
import { UNITS } from '../../lib/time_range.js';

const MIN_RATE_S = 60; // minimum window of a rate

/** Draw all charts from the samples of a tenant, over the range that is chosen. */
export function showOwnMetrics(tenant) {
  $('own-metrics').hidden = false;
  const charts = [...$('own-metrics').children].map((host) => {
    const [caption, plot, description] = host.children;
    const chart = new MetricStrip(plot, description, {
      onselect() {},
      onzoom() {},
      onpoint(index) {
        caption.lastElementChild.textContent = index < 0 ? '' : chart.pointText(index);
      },
    });
    return { chart, unit: host.dataset.unit, expression: host.dataset.expression };
  });

  async function load() {
    const until = serverNow(),
      range = { from: until - Number($('own-range').value) * UNITS.h, until };
    const base = metricParameters('', range);
    const responses = charts.map(async ({ chart, unit, expression }) => {
      const query = expression.replaceAll('$step', `${Math.max(MIN_RATE_S, base.step)}s`);
      const response = await getJson('/prometheus/api/v1/query_range', {
        parameters: { ...base, query },
        headers: { 'X-Scope-OrgID': tenant },
      });
      chart.show({ response, ...range, step: 1000 * base.step, unit });
    });
    const failed = (await Promise.allSettled(responses)).find((result) => result.status === 'rejected');
    showNotices(failed ? [failure('Could not load the metrics', failed.reason, load)] : [], $('own-notices'));
  }
  $('own-range').addEventListener('change', load);
  return load();
}
