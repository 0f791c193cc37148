// Names of profile types, and the list to choose from.
import { $, element } from '../lib/dom.js';

/** Plain names by `name:sample type`. */
const TITLES = new Map(
  Object.entries({
    'process_cpu:cpu': 'CPU',
    'process_cpu:samples': 'CPU samples',
    'wall:wall': 'Wall time',
    'wall:sample': 'Wall time samples',
    'wall:samples': 'Wall time samples',
    'off_cpu:off_cpu': 'Off-CPU time',
    'offcpu:offcpu': 'Off-CPU time',
    'memory:inuse_space': 'Memory in use',
    'memory:inuse_resident_space': 'Resident memory',
    'memory:inuse_peak_space': 'Peak memory',
    'memory:inuse_objects': 'Objects in use',
    'memory:alloc_space': 'Allocated memory',
    'memory:alloc_objects': 'Allocated objects',
    'memory:alloc_in_new_tlab_bytes': 'Allocated memory (new TLAB)',
    'memory:alloc_in_new_tlab_objects': 'Allocated objects (new TLAB)',
    'mutex:delay': 'Lock wait time',
    'mutex:contentions': 'Lock contentions',
    'lock_hold:hold': 'Lock hold time',
    'lock_hold:releases': 'Lock releases',
    'block:delay': 'Blocked time',
    'block:contentions': 'Blocking events',
    'goroutine:goroutine': 'Goroutines',
    'goroutines:goroutine': 'Goroutines',
    'exceptions:exceptions': 'Exceptions',
    'calls:calls': 'Requests and tasks (count)',
    'calls:duration': 'Requests and tasks (duration)',
    'call_failures:failures': 'Failed calls',
    'call_durations:calls': 'Duration histogram (calls)',
    'call_durations:duration': 'Duration histogram (time)',
    'call_samples:calls': 'Recorded calls (count)',
    'call_samples:wall': 'Recorded calls (wall time)',
    'call_samples:cpu': 'Recorded calls (CPU)',
    'profiler_cost:used': 'Cost of the profiler',
    'profiler_losses:losses': 'Lost uploads and gaps',
    'profiler_losses:lost_runs': 'Lost runs',
    'profiler_losses:gap': 'Time in gaps',
    'sampling_surplus:surplus': 'Sampled CPU beyond the measured time',
    'sql:queries': 'SQL queries (count)',
    'sql:duration': 'SQL queries (duration)',
    'call_queue:queued': 'Queued calls',
    'call_queue:wait': 'Time in the queue',
    'call_first_bytes:streams': 'Started streams',
    'call_first_bytes:first_byte': 'Time to first byte',
    'packages:packages': 'Package versions',
    'thread_states:state': 'Thread states of calls',
    'stalls:stalls': 'Event-loop stalls (count)',
    'stalls:stall': 'Event-loop stalls (duration)',
    'outgoing:requests': 'Outgoing calls (count)',
    'outgoing:duration': 'Outgoing calls (duration)',
    'outgoing:errors': 'Failed outgoing calls',
    'process_deaths:deaths': 'Process deaths',
    'call_outcomes:outcomes': 'Calls by status',
    'destination_outcomes:attempts': 'Attempts by server and status',
    'task_events:events': 'Delayed and discarded tasks',
    'tasks_sent:sent': 'Sent tasks',
    'tasks_sent:delayed': 'Sent tasks (delayed)',
  }),
);
/**
 * Types that `phlare run` sends for the service pages. Their frames are buckets or repeat other types, or their sums
 * mean nothing.
 */
const INTERNAL =
  /^(calls|call_(?!failures)\w+|destination_outcomes|task_events|tasks_sent|sampling_surplus|running_calls|runs|workers|heartbeats|memory_limit|process_deaths(?!:deaths:)):/;

/** The plain name of a profile type, or its name, sample type and unit if it is not a well-known one. */
export function typeTitle(id) {
  const [name, sample, unit] = id.split(':');
  return TITLES.get(`${name}:${sample}`) ?? `${name === sample ? name : `${name} · ${sample}`} (${unit})`;
}

/** A notice for a type that counts CPU or wall samples whose times are among `types`, or null. */
export function samplesNotice(id, types) {
  const name = /^(process_cpu|wall):samples:/.exec(id)?.[1];
  if (!types.some((other) => other.startsWith(`${name}:`) && other.split(':')[2] === 'nanoseconds')) return null;
  return [
    'info',
    'Sample counts are not proportional to time if the sample rate varies, as it does under phlare run. Select CPU or Wall time to compare functions.',
  ];
}

/**
 * Profile types with their labels. The ID is added where two types have the same name.
 * @returns {{id: string, text: string}[]}
 */
export function namedTypes(types) {
  const titles = types.map(typeTitle);
  return titles.map((title, at) => ({
    id: types[at],
    text: titles.indexOf(title) === titles.lastIndexOf(title) ? title : `${title} · ${types[at]}`,
  }));
}

/** The types to offer. The selected type is included even if it is internal or no profile currently has it. */
export function offeredTypes(types, chosen, withInternal) {
  const offered = types.filter((id) => withInternal || id === chosen || !INTERNAL.test(id));
  return !chosen || offered.includes(chosen) ? offered : [chosen, ...offered];
}

/** Fill a select with profile types. The checkbox of internal_types.html adds the internal ones. */
export function listTypes(select, types, chosen) {
  const checkbox = $('internal-types');
  checkbox.parentElement.hidden = !types.some((id) => INTERNAL.test(id));
  checkbox.onchange = () => listTypes(select, types, chosen);
  select.replaceChildren(
    ...namedTypes(offeredTypes(types, chosen, checkbox.checked)).map(({ id, text }) =>
      element('option', { value: id, title: id }, text),
    ),
  );
  select.value = select.title = chosen;
}
