// Translates between the alert form and ordinary Prometheus rules. The rule is all that is stored.
import { formatSelector, parseSelector } from '../../lib/selector.js';

/** @typedef {{measure: string, scope: Object<string, string>, threshold: number, minutes: number}} Preset */

export const HANDLER_LABELS = ['method', 'route', 'task', 'variant'];

const equal = (labels) =>
  Object.entries(labels)
    .filter(([, value]) => value)
    .map(([name, value]) => ({ name, op: '=', value }));
/** A service's total of the first profile type that it sends. */
const total =
  (...types) =>
  (scope) =>
    `(${types
      .map(
        (value) =>
          `sum by (service_name) (profile_service_value${formatSelector([...equal(scope), { name: 'profile_type', op: '=~', value }])})`,
      )
      .join(' or ')})`;
// Names reach the message as label values, so they are neither parsed as a template nor as chat markup.
const SERVICE = '{{ $labels.service_name }}';
const HANDLER = SERVICE + HANDLER_LABELS.map((name) => `{{ with $labels.${name} }} {{ . }}{{ end }}`).join('');

// A stream lasts as long as its client stays, so it is watched only if its route is chosen.
const NO_STREAMS = { name: 'call_kind', op: '!=', value: 'stream' };
const duration = (title, quantile, calls) => ({
  title,
  kind: 'duration',
  unit: 'ms',
  scale: 1e-3,
  usual: 500,
  isOfCalls: true,
  value: (scope) =>
    `profile_call_duration_seconds${formatSelector([...equal({ ...scope, quantile }), ...(scope.route ? [] : [NO_STREAMS])])}`,
  summary: `${calls} of the calls of ${HANDLER} take {{ $value | humanizeDuration }} or longer`,
});

/**
 * What the form can measure. `scale` converts from `unit` to the unit of the expression that `value(scope)` returns.
 * A measure with `isAbsence` has no threshold: it fires when that expression has no result, so it needs a service.
 */
export const MEASURES = {
  duration: duration('p95 duration', '0.95', '5%'),
  median: duration('Median duration', '0.5', 'Half'),
  p99: duration('p99 duration', '0.99', '1%'),
  failures: {
    title: 'Failure rate',
    kind: 'failures',
    unit: '%',
    scale: 0.01,
    usual: 5,
    most: 99.99,
    isOfCalls: true,
    value: (scope) => `profile_call_failure_ratio${formatSelector(equal(scope))}`,
    summary: `{{ $value | humanizePercentage }} of the calls of ${HANDLER} fail`,
  },
  queue: {
    title: 'Time in the queue',
    kind: 'queue',
    unit: 's',
    scale: 1,
    usual: 10,
    isOfCalls: true,
    ifEmpty: 'No recent call has a time in the queue. Tasks have one, and requests with the header X-Request-Start.',
    value: (scope) => `profile_call_queue_seconds${formatSelector(equal(scope))}`,
    summary: `The calls of ${HANDLER} wait {{ $value | humanizeDuration }} in their queue, on average`,
  },
  stuck: {
    title: 'Stuck calls',
    kind: 'stuck',
    unit: 'calls',
    scale: 1,
    usual: 0,
    minutes: 0,
    isOfCalls: true,
    period: 'at the last upload',
    ifEmpty: 'No call is stuck now.',
    value: (scope) => `profile_stuck_calls${formatSelector(equal(scope))}`,
    summary: `${HANDLER} has {{ $value }} stuck {{ if eq $value 1.0 }}call{{ else }}calls{{ end }}`,
  },
  deaths: {
    title: 'Deaths of processes',
    kind: 'deaths',
    unit: 'deaths',
    scale: 1,
    usual: 0,
    minutes: 0,
    period: 'over five minutes',
    ifEmpty: 'No process died in the last five minutes.',
    value: (scope) => `profile_process_deaths${formatSelector(equal(scope))}`,
    summary: `{{ $value }} {{ if eq $value 1.0 }}process{{ else }}processes{{ end }} of ${SERVICE} died within five minutes`,
  },
  nocalls: {
    title: 'No calls or no data',
    kind: 'absence',
    unit: 'calls',
    scale: 1,
    minutes: 0,
    isOfCalls: true,
    isAbsence: true,
    ifEmpty: 'No call finished in the last five minutes, so this alert would fire now.',
    value: (scope) => `profile_finished_calls${formatSelector(equal(scope))}`,
    summary: `No call of ${HANDLER} has finished for five minutes or longer`,
  },
  nodata: {
    title: 'No data',
    kind: 'absence',
    unit: '',
    scale: 1,
    isAbsence: true,
    ifEmpty: 'No profiles arrive, so this alert would fire now.',
    ifPresent: 'Profiles are arriving.',
    value: (scope) => `profile_service_value${formatSelector(equal(scope))}`,
    summary: `${SERVICE} sends no profiles`,
  },
  cpu: {
    title: 'CPU',
    kind: 'cpu',
    unit: 'cores',
    scale: 1,
    usual: 2,
    value: total('process_cpu:cpu:nanoseconds:.*', 'wall:cpu:nanoseconds:.*'),
    summary: `${SERVICE} uses {{ printf "%.2f" $value }} cores`,
  },
  memory: {
    title: 'Memory',
    kind: 'memory',
    unit: 'MiB',
    scale: 2 ** 20,
    usual: 1024,
    value: total('memory:inuse_resident_space:.*', 'memory:inuse_space:.*'),
    summary: `${SERVICE} uses {{ $value | humanize1024 }}B of memory`,
  },
};

/** Remove the rounding error of a unit conversion. */
const tidy = (value) => Number(value.toPrecision(14));

/** The non-empty values of some labels, in the order of `names`. */
export const pick = (labels, names) =>
  Object.fromEntries(names.filter((name) => labels[name]).map((name) => [name, labels[name]]));

/**
 * @param {Record<string, string>} labels
 */
export const handlerTitle = ({ method, route, task, variant }) =>
  [method, route, task, variant && `(${variant})`].filter(Boolean).join(' ');

/**
 * The rule of a preset, in the format of a rule file.
 * @param {Preset} preset
 */
export function ruleOf({ measure, scope, threshold, minutes }) {
  const { title, kind, unit, scale, usual, value, summary, isAbsence } = MEASURES[measure];
  const isCount = usual === 0;
  return {
    alert: isAbsence || (isCount && !threshold) ? title : `${title} above ${threshold}${isCount ? '' : ` ${unit}`}`,
    expr: isAbsence ? `absent(${value(scope)})` : `${value(scope)} > ${tidy(threshold * scale)}`,
    for: `${minutes}m`,
    labels: { phlare_measure: kind },
    annotations: { summary },
  };
}

/**
 * The preset of a group of /prometheus/api/v1/rules, or null if the form cannot express it.
 * @returns {Preset | null}
 */
export function presetOf({ interval, limit, rules: [rule, ...others] }) {
  const [, selector, bound = 0] =
    /(\{(?:"(?:[^"\\]|\\.)*"|[^"{}])*\})(?:.* > (\S+)|\))$/s.exec(rule.labels.phlare_measure ? rule.query : '') ?? [];
  if (!selector || others.length || interval !== 60 || limit || rule.keepFiringFor || rule.duration % 60) return null;
  const labels = Object.fromEntries((parseSelector(selector) ?? []).map(({ name, value }) => [name, value]));
  // A stored rule may lack this matcher, and gets it when it is saved again.
  const plain = (expr) => expr.replace(', call_kind!="stream"', '');
  const stored = JSON.stringify([rule.name, plain(rule.query), rule.labels, rule.annotations]);
  return (
    Object.entries(MEASURES)
      .map(([measure, { scale, isOfCalls }]) => ({
        measure,
        scope: pick(labels, ['service_name', ...(isOfCalls ? HANDLER_LABELS : [])]),
        threshold: tidy(Number(bound) / scale),
        minutes: rule.duration / 60,
      }))
      .find((preset) => {
        const made = ruleOf(preset);
        return JSON.stringify([made.alert, plain(made.expr), made.labels, made.annotations]) === stored;
      }) ?? null
  );
}

/**
 * What a preset watches, and for how long its condition must hold.
 * @param {Preset} preset
 */
export function describe({ measure, scope, minutes }) {
  const handler = MEASURES[measure].isOfCalls && (handlerTitle(scope) || 'any endpoint or task');
  return [scope.service_name ?? 'Any service', handler, minutes && `for ${minutes} min`].filter(Boolean).join(', ');
}
