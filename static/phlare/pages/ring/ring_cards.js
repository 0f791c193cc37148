// Cards or table rows of ingesters, from templates whose data-text attributes name the content. They are updated in
// place, so that focus, selection and scroll position are preserved.
import { ActionBar } from './ring_actions.js';
import { shadeOf } from './ring_donut.js';
import { latencyLine, latencyText } from './ring_outcomes.js';
import { corners, describeQueue } from './ring_queues.js';
import { $, setText } from '../../lib/dom.js';
import { age, ago, formatCount, percent, quantity, rate } from '../../lib/format.js';

const formatOrUnknown = (value, show) => (value == null ? 'unknown' : show(value));
const bytes = (value) => quantity(value, 'bytes');

/** Time of the last upload, by the clock of the ring, and whether uploads succeed. */
function lastUpload({ last_upload_seconds: at, is_upload_failing: fails, phase }, now) {
  if (!at) return fails ? 'none since start, failing' : formatOrUnknown(phase, () => 'none since start');
  return `${ago(now - at)} ${fails ? '✗ failing since then' : '✓'}`;
}

/** The severity of a heartbeat's age: late after half the timeout, lost after the full timeout. */
const heartbeatLevel = (seconds, timeout) => (seconds > timeout ? 'lost' : seconds > timeout / 2 ? 'late' : 'fine');

/** The texts of an ingester's card or row. Each is a string, [text, class], or null for none. */
function textsOf(instance, scene) {
  const { status, oldest_message_seconds: oldest } = instance;
  const now = scene.now + scene.passedSeconds;
  const beat = instance.heartbeat_age_seconds + scene.passedSeconds;
  const act = scene.lastActions.get(instance.id);
  return {
    name: instance.id,
    state:
      instance.shown_state +
      (instance.read_only ? ' · READ-ONLY' : '') +
      (instance.condition === 'stalled' ? ' · STALLED' : ''),
    heartbeat: instance.isAbsent ? ['unknown', 'lost'] : [ago(beat), heartbeatLevel(beat, scene.timeoutSeconds)],
    zone: instance.zone || 'none',
    share: percent(instance.ownership),
    tokens: String(instance.tokens),
    ownership: `${percent(instance.ownership)} · ${formatCount(instance.tokens, 'token')}`,
    depth: formatOrUnknown(instance.queue_depth, String),
    oldest: oldest === null ? '' : age(oldest),
    queue: formatOrUnknown(instance.queue_depth, (count) =>
      count ? `${quantity(count)} · oldest ${formatOrUnknown(oldest, age)}` : 'empty',
    ),
    latency: latencyText(instance),
    queries: instance.read_queue_depth ? String(instance.read_queue_depth) : null,
    rate: formatOrUnknown(status.stored_profiles_per_second, (value) => rate(value)),
    ingest: formatOrUnknown(status.stored_profiles_per_second, (value) => rate(value, ' profiles')),
    headSize: formatOrUnknown(status.head_bytes, bytes),
    series: formatOrUnknown(status.head_series, (count) => quantity(count)),
    head: formatOrUnknown(status.head_bytes, (size) => `${bytes(size)} · ${quantity(status.head_series)} series`),
    walSize: formatOrUnknown(status.wal_bytes, bytes),
    wal: formatOrUnknown(status.wal_bytes, (size) => `${bytes(size)} · ${formatCount(status.wal_segments, 'segment')}`),
    blocks: formatOrUnknown(status.local_blocks, String),
    upload: [lastUpload(status, now), status.is_upload_failing ? 'lost' : ''],
    [scene.isOneSeries ? 'stores' : 'shard']: scene.highlighted && (scene.highlighted.has(instance.id) ? 'yes' : 'no'),
    canStop: [formatOrUnknown(instance.stop_risk, (risk) => (risk ? 'no' : 'yes')), instance.stop_risk ? 'late' : ''],
    stopRisk: instance.stop_risk,
    notReady: instance.isAbsent
      ? 'Has not rejoined the ring, and may have data that is not uploaded. Start it, or forget it.'
      : status.why_not_ready,
    nextStop: status.shutdown_prepared ? 'uploads all data and leaves the ring' : null,
    noWrites: status.read_only
      ? status.read_only_reason || 'The disk is full or the write-ahead log is not writable.'
      : null,
    readOnly: instance.read_only ? formatOrUnknown(instance.read_only_updated_at, (at) => ago(now - at)) : null,
    failingTenants: status.failing_tenants?.join(', '),
    error: status.last_error,
    replay:
      status.phase === 'starting' && status.replay_total_bytes
        ? `Replaying WAL: ${bytes(status.replayed_bytes)} of ${bytes(status.replay_total_bytes)}`
        : null,
    lastAction: act ? `${act.action} by ${act.actor}, ${ago(now - Date.parse(act.at) / 1000)}: ${act.outcome}` : null,
  };
}

/** One ingester, as a clone of the template `kind`: card or row. */
export class Member {
  constructor(id, kind) {
    this.kind = kind;
    this.node = $(kind).content.firstElementChild.cloneNode(true);
    this.node.dataset.id = id;
    this.texts = this.node.querySelectorAll('[data-text]');
    this.actions = new ActionBar(id);
    if (this.actions.node) (this.node.querySelector('details') ?? this.node).append(this.actions.node);
  }

  update(instance, scene) {
    this.node.className = `${this.kind} ${instance.shown_state}${instance.read_only ? ' read-only' : ''}${instance.condition === 'stalled' ? ' stalled' : ''}${scene.highlighted && !scene.highlighted.has(instance.id) ? ' outside' : ''}`;
    this.node.style.setProperty(
      '--own',
      `color-mix(in srgb, var(--state, var(--dim)) ${100 * shadeOf(instance)}%, transparent)`,
    );
    this.node.style.setProperty('--share', instance.ownership);
    this.actions.update(instance);
    this.tick(instance, scene);
    if (this.kind === 'card') this.draw(instance, scene);
  }

  /** Update the values that change between responses. */
  tick(instance, scene) {
    const texts = textsOf(instance, scene);
    for (const node of this.texts) {
      const [text, how] = [texts[node.dataset.text]].flat();
      setText(node, text ?? '');
      if (how !== undefined) {
        node.classList.remove('fine', 'late', 'lost');
        if (how) node.classList.add(how);
      }
      node.closest('.fact')?.toggleAttribute('hidden', !text);
    }
  }

  draw(instance, { queues, lastActions, pushes, now }) {
    const { id, tokens, status } = instance;
    const latency = latencyLine(instance, pushes);
    const latencySvg = this.node.querySelector('.latency');
    latencySvg.firstElementChild.setAttribute('points', corners(latency.points, now * 1000));
    latencySvg.ariaLabel = latency.description;
    const points = queues.of(id);
    const line = this.node.querySelector('svg');
    line.firstElementChild.setAttribute('points', corners(points, Date.now()));
    line.ariaLabel = describeQueue(points, Date.now());
    this.node.querySelector('.share').hidden = !tokens;
    Object.assign(this.node.querySelector('progress'), {
      value: status.replayed_bytes / status.replay_total_bytes || 0,
      ariaLabel: `Replay of ${id}`,
    });
    this.node.querySelector('.last-action').title = lastActions.get(id)?.detail ?? '';
  }
}
