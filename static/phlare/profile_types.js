// The list of profile types to choose from.
import { element } from './page.js';

/** Types whose ids do not say what they count. */
const TITLES = {
  'calls:calls:count::': 'Requests and tasks (count)', 'calls:duration:nanoseconds::': 'Requests and tasks (duration)',
  'sql:queries:count::': 'SQL queries (count)', 'sql:duration:nanoseconds::': 'SQL queries (duration)',
  'stalls:stalls:count::': 'Event-loop stalls (count)', 'stalls:stall:nanoseconds::': 'Event-loop stalls (duration)',
};

/** Profile types with their labels. The period type is included only if two labels would otherwise be equal. @returns {{id: string, text: string}[]} */
export function namedTypes(types) {
  const named = types.map((id) => {
    const [profile, sample, unit, period] = id.split(':');
    return { id, period, text: Object.hasOwn(TITLES, id) ? TITLES[id] : `${profile} · ${sample} (${unit})` };
  });
  const isAlone = (text) => named.filter((one) => one.text === text).length === 1;
  return named.map(({ id, period, text }) => ({ id, text: isAlone(text) ? text : `${text} per ${period}` }));
}

/** Fill a select with profile types. The selected type is included even if no profile currently has it. */
export function listTypes(select, types, chosen) {
  const all = !chosen || types.includes(chosen) ? types : [chosen, ...types];
  select.replaceChildren(...namedTypes(all).map(({ id, text }) => element('option', { value: id, title: id }, text)));
  select.value = chosen;
}
