// The server's health, as reported by /ready: a dot in every page header, and notices on the pages about the server.
import { $, setText } from '../lib/dom.js';
import { poll } from '../lib/poller.js';
import { getJson } from '../lib/requests.js';
import { inPageZone } from '../lib/time_range.js';

const PERIOD_SECONDS = 10;
const TIMEOUT_MS = 15_000;
const KINDS = { ok: 'ok', starting: 'info', degraded: 'warn', down: 'bad' };

/** A health status as notices: a summary, and one line per cause with the remedy. */
export const healthNotices = ({ state, lines }) => lines.map((line) => [KINDS[state], inPageZone(line)]);

/** Show a health status in the header. Pages that load the status themselves call this too, to stay consistent. */
export function showHealth({ state, title, lines }) {
  const dot = $('health');
  dot.dataset.state = state;
  dot.title = inPageZone(lines.join('\n'));
  setText(dot.firstElementChild, title);
}

/** Poll the health status for the dot in the header. */
export const watchHealth = () =>
  poll(async () => {
    try {
      showHealth(await getJson('/api/v1/health', { attempts: 1, signal: AbortSignal.timeout(TIMEOUT_MS) }));
    } catch (error) {
      showHealth({ state: 'down', title: 'Down', lines: [error.message] });
      return false;
    }
    return true;
  }, PERIOD_SECONDS);
