// The running and queued queries on the status page. Only administrators get this panel.
import { $, badge, cell, element, headCell, meta, numberCell, setText } from '../../lib/dom.js';
import { age } from '../../lib/format.js';
import { failure, showNotices } from '../../lib/notices.js';
import { poll } from '../../lib/poller.js';
import { getJson, request } from '../../lib/requests.js';

const PATH = '/api/v1/status/queries';
const PERIOD_SECONDS = 2;
const DEFAULT_TENANT = 'anonymous';

/** The rows by query id. A row is reused, so that its button keeps the focus and its text can be selected. */
let rows = new Map();

/** Refresh the panel periodically, if the page has it. */
export function watchQueries() {
  if ($('queries')) poll(refresh, PERIOD_SECONDS);
}

/** Resolves with whether the queries were loaded. Without them, the tables are hidden rather than shown as empty. */
async function refresh() {
  let load = null;
  try {
    load = await getJson(PATH, { attempts: 1 });
    showNotices([], $('query-notices'));
  } catch (error) {
    showNotices([failure('Could not load the queries', error)], $('query-notices'));
  }
  showQueues(load?.queues ?? []);
  showQueries(load?.queries ?? []);
  $('no-queries').hidden = !load || load.queues.length > 0;
  return Boolean(load);
}

/** The label of a queue. Without multi-tenancy, the user has never chosen a tenant, so its id would mean nothing. */
function queueName(tenant) {
  return tenant === DEFAULT_TENANT && !meta('multitenancy') ? '[profiles and metrics]' : tenant;
}

function showQueues(queues) {
  $('query-queues').hidden = !queues.length;
  $('query-queues').tBodies[0].replaceChildren(
    ...queues.map((queue) =>
      element(
        'tr',
        {},
        headCell(queueName(queue.tenant)),
        numberCell(String(queue.running)),
        numberCell(String(queue.queued)),
        numberCell(queue.queued ? age(queue.longest_wait_seconds) : '—'),
        cell(queue.has_rejections ? 'The queue was full in the last 30 s.' : ''),
      ),
    ),
  );
}

function showQueries(queries) {
  const body = $('queries').tBodies[0];
  $('queries').hidden = !queries.length;
  const earlierRows = rows;
  rows = new Map(queries.map((query) => [query.id, earlierRows.get(query.id) ?? createRow(query)]));
  for (const [id, row] of earlierRows) if (!rows.has(id)) row.remove();
  queries.forEach((query, index) => {
    const row = rows.get(query.id);
    const [, state, elapsed, text] = row.cells;
    state.replaceChildren(badge(query.is_queued ? 'queued' : 'running'));
    setText(elapsed, age(query.age_seconds));
    setText(text.lastChild, query.query);
    if (body.rows[index] !== row) body.insertBefore(row, body.rows[index] ?? null);
  });
}

function createRow(query) {
  const button = element('button', { type: 'button', onclick: () => cancel(query, button) }, 'Cancel');
  return element(
    'tr',
    {},
    headCell(queueName(query.tenant)),
    cell(),
    numberCell(''),
    cell(element('div', {}, query.route), element('code')),
    cell(element('div', {}, query.address), element('small', { class: 'dim' }, query.user_agent)),
    cell(button),
  );
}

async function cancel(query, button) {
  button.disabled = true;
  try {
    await request(`${PATH}/${query.id}`, { method: 'DELETE' });
    setText(button, 'Cancelling…');
  } catch (error) {
    button.disabled = false;
    showNotices([failure('Could not cancel the query', error)], $('cancel-notices'));
  }
}
