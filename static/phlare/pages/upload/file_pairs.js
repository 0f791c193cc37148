// The tabs of the upload page: the profiles of one file, or the profiles that two files have in common.
import { formatSelector } from '../../lib/selector.js';
import { typeTitle } from '../../query/profile_types.js';

const MARGIN_MS = 60_000; // around a saved file, so that the timeline has steps to draw
const MAX_LINKED_IDS = 100; // proxies limit the length of URLs

/** The sample type and unit of a profile type, without its name. */
const kindOf = (id) => id.split(':').slice(1, 3).join(':');

/** The labels, as [name, value], in which a profile differs from any of some others. */
const distinguishingLabels = (profile, others) =>
  Object.entries(profile.labels).filter(
    ([label, value]) => !label.startsWith('__') && others.some((other) => other.labels[label] !== value),
  );

/**
 * The tab label: the name of the profile type, plus the labels that distinguish the profile from others with that name.
 */
function labelOf(profile, all) {
  const label = typeTitle(profile.profile_type);
  const alike = all.filter((other) => typeTitle(other.profile_type) === label);
  if (alike.length < 2) return label;
  const distinguishing = distinguishingLabels(profile, alike);
  return [
    label,
    ...(distinguishing.length
      ? distinguishing.map(([label, value]) => `${label}=${value}`)
      : [`${alike.indexOf(profile) + 1}`]),
  ].join(' · ');
}

/** The initial tab: CPU time if there is any, since it is the most commonly used, or else the first non-empty one. */
export function firstTab(tabs) {
  const best = tabs.findIndex(({ type, total }) => total && /:(cpu|wall):nanoseconds:/.test(type));
  return Math.max(0, best < 0 ? tabs.findIndex(({ total }) => total) : best);
}

/** @returns a tab for each profile of a file: label, type, total, and the graph. */
export function tabsOf({ profiles }) {
  return profiles.map((graph) => ({
    label: labelOf(graph, profiles),
    type: graph.profile_type,
    unit: graph.unit,
    total: graph.total,
    graph,
  }));
}

/** All public labels of a tab's profile, as a key. */
const labelsOf = ({ graph }) => JSON.stringify(distinguishingLabels(graph, [{ labels: {} }]).sort());

/** The label of a pair whose profiles have different labels. It names both, unless they are alone of their type. */
const pairLabel = (left, right) => (left === right || !`${left}${right}`.includes(' · ') ? left : `${left} ↔ ${right}`);

/**
 * @returns a tab for each profile that two files have in common: the same type, or else the same kind and unit. Several
 * profiles of one type are paired by their labels, such as the thread, and those that remain in their order.
 */
export function pairsOf(a, b) {
  const left = tabsOf(a),
    right = tabsOf(b),
    taken = new Set(),
    pairs = [];
  const pair = (same) => {
    for (const profile of left) {
      if (pairs.some(({ graphs }) => graphs[0] === profile.graph)) continue;
      const other = right.find((candidate) => !taken.has(candidate) && same(profile, candidate));
      if (!other) continue;
      taken.add(other);
      pairs.push({
        label: labelsOf(profile) === labelsOf(other) ? profile.label : pairLabel(profile.label, other.label),
        type: profile.type,
        unit: profile.unit,
        total: profile.total + other.total,
        graphs: [profile.graph, other.graph],
      });
    }
  };
  const sameType = (first, other) => first.type === other.type;
  const sameKind = (first, other) => kindOf(first.type) === kindOf(other.type);
  for (const same of [sameType, sameKind])
    pair((first, other) => same(first, other) && labelsOf(first) === labelsOf(other));
  pair(sameType);
  pair(sameKind);
  return pairs;
}

/** Derive a service name from a file name, without folders, extensions and characters that need quoting. */
export function serviceNameOf(fileName) {
  const plain = fileName
    .split(/[\\/]/)
    .pop()
    .replace(
      /(\.(gz|pb|pprof|prof|profile|txt|json|jfr|folded|collapsed|cpuprofile|csv|speedscope|out|otlp|pstats|pyisession))+$/i,
      '',
    );
  return (
    plain
      .replace(/[^A-Za-z0-9._-]+/g, '-')
      .replace(/^[-.]+|[-.]+$/g, '')
      .slice(0, 60) || 'uploaded'
  );
}

/**
 * The state of the explore page that shows one profile of a saved file, and nothing else of its service. With too many
 * ids for a link, only the timestamps select it.
 * @param profile one of `profiles`
 * @param profiles those of the file
 * @param {{service: string, stored: {profile_ids: string[], time_ms: number}[]}} saved
 */
export function exploreState(profile, profiles, { service, stored }) {
  const alike = profiles.filter((other) => other.profile_type === profile.profile_type);
  const labels = { ...Object.fromEntries(distinguishingLabels(profile, alike)), service_name: service };
  const timesMs = stored.map((entry) => entry.time_ms);
  const [firstMs, endMs] = [Math.min(...timesMs), Math.max(...timesMs) + 1];
  const ids = stored.flatMap((entry) => entry.profile_ids);
  return {
    query: formatSelector(Object.entries(labels).map(([name, value]) => ({ name, op: '=', value }))),
    type: profile.profile_type,
    from: firstMs - MARGIN_MS,
    until: endMs + MARGIN_MS,
    sel: `${firstMs}-${endMs}`,
    profile: ids.length > MAX_LINKED_IDS ? '' : ids.join(','),
  };
}
