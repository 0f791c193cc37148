// The notices that say which samples the flame graph of the explore page shows, and which it leaves out.
import { bandOf } from './explore_query.js';
import { element } from '../../lib/dom.js';
import { originsNotices } from '../../query/origins.js';
import { samplesNotice } from '../../query/profile_types.js';
import { bandText, hiddenText } from '../../query/query_data.js';

/**
 * The notices for the top of the page. Items that do not apply are falsy.
 * @param {import('./explore.js').ExplorePage} page
 */
export function graphNotices(page, response) {
  const { values } = page.state;
  return [
    samplesNotice(values.type, page.types()),
    hiddenNotice(page, response),
    pickedNotice(page),
    traceNotice(page, response),
    emptyNotice(values, response),
  ];
}

/**
 * Describe the selected heatmap area and library filter. These go beside the graph, because a notice above the heatmap
 * would shift it.
 * @param {import('./explore.js').ExplorePage} page
 * @param {any} response of the graph, or null before the first
 */
export function choiceNotices({ state: { values }, change, choosePart }, response) {
  const band = bandOf(values);
  const origins = originsNotices(values, change);
  if (!band || !response) return origins;
  const showAll = element('button', { onclick: () => choosePart(null) }, 'Show all profiles');
  return [['info', bandText(band, values.chart, response.unit), showAll], ...origins];
}

function hiddenNotice({ state, change }, response) {
  const text = hiddenText(response);
  const all =
    state.values.nodes === 'all' ? [] : [element('button', { onclick: () => change({ nodes: 'all' }) }, 'Show all')];
  return text && ['info', text, ...all];
}

const profilesText = (ids) =>
  ids.length > 1 ? 'Showing only the selected profiles.' : `Showing a single profile: ${ids[0]}`;

function pickedNotice({ state, change }) {
  const { profile, span } = state.values;
  return (
    (profile || span) && [
      'info',
      profile ? profilesText(profile.split(',')) : `Showing a single span: ${span}`,
      element('button', { onclick: () => change({ profile: '', span: '' }) }, 'Show all profiles'),
    ]
  );
}

function traceNotice({ state, change }, { total }) {
  const { trace } = state.values;
  const none = `Trace ${trace} has no samples of this query and profile type in this time range. A short request may not have been sampled.`;
  return (
    trace && [
      'info',
      total ? `Showing a single trace: ${trace}` : none,
      element('button', { onclick: () => change({ trace: '' }) }, 'Show all traces'),
    ]
  );
}

function emptyNotice(values, response) {
  // With one of these filters, an empty graph does not mean that the query has no data.
  const isNarrowed = bandOf(values) || values.focus || values.trace;
  if (response.total || !response.sources.complete || isNarrowed) return null;
  return ['info', 'No profiles match this query in the selected time range. Remove a label or select a longer range.'];
}
