// Data of the explore page, without DOM: services, profile types, notices.
import { sortServices } from './favourites.js';
import { formatCount, percent, quantity } from '../lib/format.js';
import { parseSelector, quote } from '../lib/selector.js';
import { clock } from '../lib/time_range.js';

const LIST = new Intl.ListFormat('en-GB');
const PREFERRED_TYPES = ['process_cpu:cpu:', 'process_cpu:', 'wall:wall:', 'wall:', 'memory:inuse_space:', 'memory:'];
const COUNT_TYPES = /^(calls|call_\w+|sql|stalls):/;

/**
 * Group profile types by service.
 * @returns Map of service -> Set of type ids, sorted by name
 */
export function servicesOf(series) {
  const nameOf = (labels) => labels.service_name ?? '';
  const services = new Map(
    series
      .map(nameOf)
      .sort()
      .map((name) => [name, new Set()]),
  );
  for (const labels of series) if (labels.__profile_type__) services.get(nameOf(labels)).add(labels.__profile_type__);
  return services;
}

export const queryOf = (service) => (service === null ? '{}' : `{service_name=${quote(service)}}`);

/** The single service that a query selects; null for all or several services, undefined if it has only other labels. */
export function serviceOf(query) {
  const matchers = parseSelector(query);
  if (!matchers) return undefined;
  if (!matchers.length) return null;
  return matchers.find(({ name, op }) => name === 'service_name' && op === '=')?.value;
}

/** Profile types of a query's service, or of all, sorted. */
export function typesOf(services, query) {
  const own = services.get(serviceOf(query));
  return [...new Set(own ?? [...services.values()].flatMap((types) => [...types]))].sort();
}

/** Sort profile types with the most commonly used first, and the counts of calls, queries and stalls last. */
export const byPreference = (types) => [
  ...new Set([
    ...PREFERRED_TYPES.flatMap((start) => types.filter((id) => id.startsWith(start))),
    ...types.filter((id) => !COUNT_TYPES.test(id)),
    ...types,
  ]),
];

/**
 * The initial state of the code switch: "My code" for a service whose requests `phlare run` times, because their stacks
 * begin with dozens of framework frames. A URL that names frames is left as it is.
 */
export function initialCode({ code, fn, steps, q, focus, frames }, types) {
  return (
    code ||
    (!(fn || steps || q || focus || frames) && types.some((id) => id.startsWith('calls:duration:')) ? 'own' : '')
  );
}

/** The initial profile type. */
export const preferredType = (types) => byPreference(types)[0] ?? '';

/** The profile type to show for a query: the selected one, unless the query's service lacks it. */
export function typeOf(services, query, chosen) {
  const types = typesOf(services, query);
  return types.includes(chosen) ? chosen : preferredType(types);
}

/**
 * The default state: the first favourite or the first service, and its CPU time.
 * @returns {?{query: string, type: string}} null if there are no services
 */
export function initialState({ query, type }, services, favourites) {
  if (!services.size) return null;
  const chosen = query || queryOf(sortServices([...services.keys()], favourites, '')[0]);
  return { query: chosen, type: type || preferredType(typesOf(services, chosen)) };
}

/** A notice about sources that did not respond, or null if all did. `again` retries the request. */
export function missingNotice(responses, again) {
  const missing = new Map(
    responses.flatMap(({ sources }) => (sources?.missing ?? []).map(({ name, reason }) => [name, reason])),
  );
  if (
    responses.every(({ sources }) => sources?.complete !== false) &&
    responses.some(({ sources }) => sources?.approximate)
  ) {
    return [
      'warn',
      responses.some(({ sources }) => sources?.has_merged_senders)
        ? 'The amount in use may be too low, because several processes seem to send profiles with the same labels. Add a label that tells them apart, such as pod or instance.'
        : 'The result is approximate: it uses hourly totals of expired profiles, which may count some profiles twice or omit deleted hours.',
    ];
  }
  if (!missing.size) return null;
  const names = LIST.format([...missing].map(([name, reason]) => `${name} (${reason})`));
  return responses.every(({ sources }) => sources?.complete !== false)
    ? ['info', `${names} did not respond; the result is complete.`]
    : ['warn', `Partial result: ${names} did not respond.`, again];
}

/**
 * Messages for parts that could not be loaded; parts with the same error share a message.
 * @param {any[][]} failures [[name of the part, error], ...]
 * @returns [[text, error], ...]
 */
export function failureTexts(failures) {
  const alike = new Map(); // grouped by error message
  for (const failure of failures) alike.set(failure[1].message, [...(alike.get(failure[1].message) ?? []), failure]);
  return [...alike.values()].map((some) => {
    return [`Could not load ${LIST.format(some.map(([part]) => part))}`, some[0][1]];
  });
}

/** A note on small frames that the graph leaves out; empty if the graph is complete. */
export function hiddenText({ hidden_nodes: nodes, hidden, total }) {
  return nodes
    ? `${formatCount(nodes, 'small frame')} (${percent(total ? hidden / total : 0)} of total) grouped as "other".`
    : '';
}

/** Describe the profiles or spans in the selected area of a heatmap. */
export function bandText({ least, most }, chart, unit) {
  const [low, high] = [least, most + 1].map((value) => quantity(value, unit));
  return `Showing the ${chart} of the selected area${most === null ? (least ? `: ${low} or more each` : '') : `: ${least ? `${low} to` : 'below'} ${high} each`}.`;
}

/** The resolution of a timeline. */
export const resolutionText = (stepMs) => `${quantity(stepMs * 1e6, 'nanoseconds')} per bar`;

export const staleText = (ms) => `Showing data from ${clock(ms)}.`;
