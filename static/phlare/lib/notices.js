// Shows the state of a page, its errors and other messages to the user.
import { $, element, meta, setText } from './dom.js';
import { sendJson } from './requests.js';
import { withParameters } from './urls.js';

const STATUS_TEXT = { loading: 'Loading…', cancelled: 'Cancelled', failed: 'Failed', empty: 'No data' };

/**
 * Show the state of the page in its header: 'loading', 'loaded', 'live', 'paused', 'stale', 'cancelled', 'failed' or
 * 'empty'.
 */
export function showStatus(state, text = STATUS_TEXT[state]) {
  $('status').dataset.state = state;
  setText($('status'), text);
}

/**
 * Replace the notices of a host. Each is [kind, text, ...more], where kind is info, warn or bad, and `more` has
 * elements and retry callbacks.
 */
export function showNotices(notices, host = $('notices')) {
  // Screen readers must not repeat an alert that is unchanged except for its seconds or free space.
  const key = notices.map(([kind, text]) => kind + text.replace(/\d+ (s|MiB)\b/g, '')).join('\n');
  if (host.dataset.key === key) {
    notices.forEach(([, text], number) => {
      const span = host.children[number].firstChild;
      if (span.textContent !== text) Object.assign(span, { ariaLive: 'off', textContent: text });
    });
    return;
  }
  host.dataset.key = key;
  host.replaceChildren(...notices.map((notice) => noticeElement(notice)));
}

/** Show a validation error at a field. The input is preserved, and editing it clears the message. */
export function showFieldError(field, message) {
  field.setCustomValidity(message);
  field.reportValidity();
  field.addEventListener('input', () => field.setCustomValidity(''), { once: true });
}

/**
 * A single notice outside a notice host.
 * @param {any[]} notice [kind, text, ...more], as for `showNotices`
 */
export function noticeElement([kind, text, ...more], attributes = {}) {
  const actions = more.map((action) =>
    typeof action === 'function' ? element('button', { onclick: action }, 'Try again') : action,
  );
  return element('p', { class: `notice ${kind}`, ...attributes }, element('span', {}, text), ...actions);
}

/** An error notice: what failed and why, the request ID for the log, and `retry` if that may help. */
export function failure(what, error, retry = null) {
  const { message, actions } = explain(error);
  const named = error.requestId
    ? element('code', { class: 'request-id', title: 'Request ID in the server log' }, error.requestId)
    : null;
  return ['bad', `${what}: ${message}`, ...actions, named, error.isFinal ? null : retry];
}

/** Run an action on the server, and show the message of its response or the error. */
export async function act(what, method, path) {
  const showResult = (notice) => {
    showNotices([notice], $('outcome'));
    $('outcome').scrollIntoView({ block: 'nearest' });
  };
  showResult(['info', `${what}…`]);
  try {
    const { message, problem } = await sendJson(method, path);
    showResult([problem ? 'bad' : 'ok', message]);
  } catch (error) {
    showResult(failure(what, error));
  }
}

/** Message and actions for errors whose own message is meant for programs. */
function explain({ reason, message }) {
  if (reason === 'unauthenticated' && meta('sign-in')) {
    const next = location.pathname + location.search;
    return {
      message: 'You are signed out.',
      actions: [element('a', { class: 'button', href: withParameters(meta('sign-in'), { next }) }, 'Sign in again')],
    };
  }
  const field = $('tenant');
  if (!field || !['missing_tenant', 'forbidden'].includes(reason)) return { message, actions: [] };
  const choose = () => {
    field.focus();
    field.showPicker();
  };
  const actions = [element('button', { onclick: choose }, 'Select tenant')];
  return { message: reason === 'forbidden' ? message : 'No tenant selected.', actions };
}
