// The outcomes of the last minutes on the ring page: pushes, and the write latency of each ingester.
import { $, element, setText } from '../../lib/dom.js';
import { quantity } from '../../lib/format.js';
import { dateTime } from '../../lib/time_range.js';

const duration = (seconds) => quantity(seconds * 1e9, 'nanoseconds');

/** Draw one column per interval, with the failed pushes on top of the accepted ones. */
export function showPushes(intervals) {
  const known = intervals.filter(({ accepted }) => accepted !== null);
  const sum = (name) => known.reduce((total, interval) => total + interval[name], 0).toLocaleString();
  const most = Math.max(1, ...known.map(({ accepted, failed }) => accepted + failed));
  setText($('pushes-accepted'), known.length ? sum('accepted') : 'unknown');
  setText($('pushes-failed'), known.length ? sum('failed') : 'unknown');
  $('pushes-unknown').hidden = known.length === intervals.length;
  $('pushes').replaceChildren(...intervals.map((interval) => column(interval, most)));
}

function column(interval, most) {
  const start = dateTime(interval.start * 1000);
  if (interval.accepted === null) return element('div', { class: 'unknown', title: `${start}: unknown` });
  const bars = ['failed', 'accepted']
    .filter((name) => interval[name])
    .map((name) => {
      const bar = element('i', { class: name });
      bar.style.height = `${(100 * interval[name]) / most}%`;
      return bar;
    });
  return element('div', { title: `${start}: ${interval.accepted} accepted, ${interval.failed} failed` }, bars);
}

/** The text and class of an ingester's latest write latency. A stalled ingester has no current one. */
export function latencyText({ condition, write_latency_seconds: latencies = [] }) {
  if (condition === 'stalled') return ['stalled', 'lost'];
  if (!latencies.length) return ['unknown', ''];
  const latest = latencies.slice(-3).findLast((seconds) => seconds !== null);
  if (latest === undefined) return ['no recent ack', ''];
  return [duration(latest), condition === 'slow' ? 'lost' : ''];
}

/** The points of an ingester's latency sparkline, as [[at_ms, microseconds], ...], and their description. */
export function latencyLine({ write_latency_seconds: latencies = [] }, intervals) {
  const points = latencies.flatMap((seconds, index) =>
    seconds === null ? [] : [[intervals[index].start * 1000, seconds * 1e6]],
  );
  const highest = Math.max(...points.map(([, microseconds]) => microseconds / 1e6));
  return { points, description: `${points.length ? `At most ${duration(highest)}` : 'No ack'} in the last 5 minutes` };
}
