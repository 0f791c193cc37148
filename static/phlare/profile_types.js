// Names of profile types, and the list to choose from.
import { element } from './page.js';

/** Plain names by `name:sample type`. */
const TITLES = new Map(Object.entries({
  'process_cpu:cpu': 'CPU', 'process_cpu:samples': 'CPU samples',
  'wall:wall': 'Wall time', 'wall:sample': 'Wall time samples', 'wall:samples': 'Wall time samples', 'off_cpu:off_cpu': 'Off-CPU time', 'offcpu:offcpu': 'Off-CPU time',
  'memory:inuse_space': 'Memory in use', 'memory:inuse_resident_space': 'Resident memory', 'memory:inuse_peak_space': 'Peak memory', 'memory:inuse_objects': 'Objects in use', 'memory:alloc_space': 'Allocated memory', 'memory:alloc_objects': 'Allocated objects',
  'memory:alloc_in_new_tlab_bytes': 'Allocated memory (new TLAB)', 'memory:alloc_in_new_tlab_objects': 'Allocated objects (new TLAB)',
  'mutex:delay': 'Lock wait time', 'mutex:contentions': 'Lock contentions', 'lock_hold:hold': 'Lock hold time', 'lock_hold:releases': 'Lock releases',
  'block:delay': 'Blocked time', 'block:contentions': 'Blocking events', 'goroutine:goroutine': 'Goroutines', 'goroutines:goroutine': 'Goroutines', 'exceptions:exceptions': 'Exceptions',
  'calls:calls': 'Requests and tasks (count)', 'calls:duration': 'Requests and tasks (duration)',
  'call_failures:failures': 'Failed calls',
  'call_samples:wall': 'Recorded calls (wall time)', 'call_samples:cpu': 'Recorded calls (CPU)',
  'sql:queries': 'SQL queries (count)', 'sql:duration': 'SQL queries (duration)',
  'packages:packages': 'Package versions', 'thread_states:state': 'Thread states of calls',
  'stalls:stalls': 'Event-loop stalls (count)', 'stalls:stall': 'Event-loop stalls (duration)',
}));

/** The plain name of a profile type, or its name, sample type and unit if it is not a well-known one. */
export function typeTitle(id) {
  const [name, sample, unit] = id.split(':');
  return TITLES.get(`${name}:${sample}`) ?? `${name === sample ? name : `${name} · ${sample}`} (${unit})`;
}

/** Profile types with their labels. The ID is added where two types have the same name. @returns {{id: string, text: string}[]} */
export function namedTypes(types) {
  const titles = types.map(typeTitle);
  return titles.map((title, at) => ({ id: types[at], text: titles.indexOf(title) === titles.lastIndexOf(title) ? title : `${title} · ${types[at]}` }));
}

/** Fill a select with profile types. The selected type is included even if no profile currently has it. */
export function listTypes(select, types, chosen) {
  const all = !chosen || types.includes(chosen) ? types : [chosen, ...types];
  select.replaceChildren(...namedTypes(all).map(({ id, text }) => element('option', { value: id, title: id }, text)));
  select.value = select.title = chosen;
}
