// Shared helpers: elements, URLs, requests, notices.

export const $ = (id) => document.getElementById(id);

const meta = (name) => globalThis.document?.querySelector(`meta[name="phlare-${name}"]`)?.content ?? '';
const ATTEMPTS = 2;
/** Messages for the HTTP statuses that a reverse proxy sends. */
const PROXY_ERRORS = {
  413: 'the request is too large',
  429: 'too many requests',
  502: 'the server is unreachable',
  503: 'the server is unreachable',
  504: 'the server did not respond in time',
};
const STATUS_TEXT = { loading: 'Loading…', cancelled: 'Cancelled', failed: 'Failed', empty: 'No data' };

/**
 * Create an element. Strings become text, never markup. Attributes that start with "on" are listeners. Null attributes
 * are omitted, and so are false ones unless they start with "aria-". Buttons submit only if their type says so.
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  if (tag === 'button') made.type = 'button';
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) made.addEventListener(name.slice(2), value);
    else if (name === 'style')
      made.style.cssText = value; // the Content Security Policy blocks style attributes
    else if (typeof value === 'boolean' && !name.startsWith('aria-')) made.toggleAttribute(name, value);
    else if (value != null) made.setAttribute(name, value);
  }
  made.append(...children.flat().filter((child) => child != null && child !== false));
  return made;
}

const reachable = (host) => [
  ...host.querySelectorAll('a[href], button:enabled, input, select, summary, [tabindex="0"]'),
];

/** Table cells, and an emphasised word. */
export const cell = (...content) => element('td', {}, ...content);
export const numberCell = (content) => element('td', { class: 'number' }, content);
export const headCell = (...content) => element('th', { scope: 'row' }, ...content);
export const badge = (text) => element('span', { class: 'badge' }, text);

/** The children of a dl element, from [name, text] pairs. */
export const terms = (pairs) => pairs.flatMap(([name, text]) => [element('dt', {}, name), element('dd', {}, text)]);

/** Set a text only if it differs, to preserve the user's selection. */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** Show the state of the page in its header: 'loading', 'loaded', 'live', 'paused', 'stale', 'cancelled', 'failed' or 'empty'. */
export function showStatus(state, text = STATUS_TEXT[state]) {
  $('status').dataset.state = state;
  setText($('status'), text);
}

/** Replace the children of a host. The focus is restored by the enclosing data-key, or else by position. */
export function refill(host, ...children) {
  const keyOf = (one) => one.closest('[data-key]')?.dataset.key;
  const held = host.contains(document.activeElement) ? document.activeElement : null;
  const key = held && keyOf(held),
    at = held ? reachable(host).indexOf(held) : -1;
  host.replaceChildren(...children);
  if (at < 0) return;
  const now = reachable(host);
  ((key && now.find((one) => keyOf(one) === key)) ?? now[Math.min(at, now.length - 1)])?.focus({ preventScroll: true });
}

/** The URL of a path such as /api/v1/labels, including the site's base path. */
export const address = (path) => (path.startsWith('/') ? meta('base') + path : path);

/** The current CSRF token: another tab may have signed in again since this page was rendered. */
const csrfToken = () => /(?:^|; )csrftoken=([^;]+)/.exec(document.cookie)?.[1] ?? meta('csrf');

/** The tenant in the URL; empty means the session's tenant, or the only one. */
export const tenant = () => (meta('multitenancy') ? (new URLSearchParams(location.search).get('tenant') ?? '') : '');

/** A path with a query string. Empty, null and undefined values are omitted; arrays become repeated parameters. */
export function withParameters(path, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) =>
    (Array.isArray(value) ? value : [value]).map((one) => [name, one]),
  );
  const query = new URLSearchParams(pairs.filter(([, value]) => value !== '' && value != null));
  return query.size ? `${path}?${query}` : path;
}

/** Read a value from localStorage; null if it is missing or storage is unavailable. */
export const readStored = (name) => {
  try {
    return JSON.parse(localStorage.getItem(name));
  } catch {
    return null;
  }
};
export const writeStored = (name, value) => {
  try {
    localStorage.setItem(name, JSON.stringify(value));
  } catch {
    /* until the page is closed */
  }
};

/**
 * A failed request, with the message of the server if it sent one. `status` is 0 without a response. `reason` is the
 * server's reason, or 'timeout', 'unreachable', 'incomplete', 'not_json' or 'proxy'. `body` is the JSON of the
 * response.
 */
export class RequestError extends Error {
  constructor(message, { status = 0, reason = '', requestId = '', retryAfterSeconds = 0, body = {} } = {}) {
    super(message);
    Object.assign(this, { name: 'RequestError', status, reason, requestId, retryAfterSeconds, body });
  }

  /** Whether a retry may succeed. */
  get isTransient() {
    return this.status === 0 || this.status === 429 || this.status >= 502;
  }

  /** Whether the request itself is invalid, so that a retry would be rejected too. */
  get isFinal() {
    return [400, 404, 413, 422].includes(this.status);
  }
}

/**
 * Send a request and return the Response. GET requests are retried once after a transient error.
 * Rejects with RequestError, or with AbortError when `signal` was used.
 */
export const request = (path, options = {}) => withRetry(options, () => send(path, options));

/** Get JSON. */
export const getJson = (path, options = {}) => withRetry(options, async () => read(await send(path, options)));

/** Get JSON and accept a partial result; the response lists the missing sources. */
export const getPartial = (path, parameters, signal) =>
  getJson(path, { parameters: { ...parameters, partial: true }, signal });

/** The most series or label values that a page requests. A sample label may have millions. */
export const MAX_LISTED = 10_000;

const queries = new WeakMap(); // signal of a request -> its query ID on the server

/** The number of read and total blocks of a signal's running query; null if unknown. */
export const progressOf = async (signal) =>
  queries.has(signal) ? getJson(`/api/v1/queries/${queries.get(signal)}`, { attempts: 1 }) : null;

/** Send with POST, PUT or DELETE and return the JSON of the response. */
export const sendJson = (method, path, options = {}) => getJson(path, { ...options, method });

async function withRetry({ method = 'GET', signal, attempts = method === 'GET' ? ATTEMPTS : 1 }, attempt) {
  let last = null;
  for (let left = attempts - 1; ; left -= 1) {
    try {
      if (last) await pause(1000 * Math.min(last.retryAfterSeconds || 1, 5), signal);
      return await attempt();
    } catch (error) {
      if (error.name === 'AbortError') throw error;
      // If the retry times out, the first error is more informative.
      if (error instanceof RequestError) last = error;
      else if (error.name === 'TimeoutError')
        last ??= new RequestError('The server did not respond.', { reason: 'timeout' });
      else last ??= new RequestError('The server is unreachable.', { reason: 'unreachable' });
      if (left <= 0 || !last.isTransient || signal?.aborted) throw last;
    }
  }
}

async function send(path, { method = 'GET', parameters, headers = {}, body, signal, keepalive }) {
  const own = { Accept: 'application/json' };
  if (tenant()) own['X-Scope-OrgID'] = tenant();
  if (method !== 'GET' && meta('csrf')) own['X-CSRFToken'] = csrfToken();
  const onResponse = method === 'GET' ? nameQuery(own, signal) : () => {};
  try {
    const response = await fetch(withParameters(address(path), parameters), {
      method,
      headers: { ...own, ...headers },
      body,
      signal,
      keepalive,
    });
    if (!response.ok) throw await errorOf(response);
    return response;
  } finally {
    onResponse();
  }
}

/**
 * Add a query ID to the headers. If the page aborts before the returned function is called, cancel the query on the
 * server, which does not notice closed connections.
 */
export function nameQuery(headers, signal) {
  const digits = [...crypto.getRandomValues(new Uint8Array(16))]
    .map((byte) => byte.toString(16).padStart(2, '0'))
    .join('');
  const name = (headers['Phlare-Query-Id'] = digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'));
  if (signal) queries.set(signal, name);
  const giveUp = () => {
    send(`/api/v1/queries/${name}`, { method: 'DELETE', keepalive: true }).catch(() => {});
  };
  signal?.addEventListener('abort', giveUp);
  globalThis.addEventListener?.('pagehide', giveUp);
  return () => {
    signal?.removeEventListener('abort', giveUp);
    globalThis.removeEventListener?.('pagehide', giveUp);
  };
}

async function read(response) {
  const requestId = response.headers.get('X-Request-ID') ?? '';
  let text;
  try {
    text = await response.text();
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    throw new RequestError('The response was incomplete.', { reason: 'incomplete', requestId }); // no status: a retry may succeed
  }
  try {
    return JSON.parse(text);
  } catch {
    throw new RequestError('The response is not JSON. It may come from a proxy in front of the server.', {
      status: response.status,
      reason: 'not_json',
      requestId,
    });
  }
}

async function errorOf(response) {
  let body = {};
  try {
    body = JSON.parse(await response.text());
  } catch {
    /* a proxy responded */
  }
  const cause = PROXY_ERRORS[response.status];
  const message = typeof body === 'string' ? body : body.message || body.error; // Alertmanager sends a string, /prometheus `error`
  return new RequestError(
    message ||
      (cause
        ? `A proxy in front of the server returned ${response.status}: ${cause}.`
        : `The server returned ${response.status}.`),
    {
      body,
      status: response.status,
      reason: body.reason ?? (!message && cause ? 'proxy' : ''),
      requestId: response.headers.get('X-Request-ID') ?? '',
      retryAfterSeconds: Number(response.headers.get('Retry-After')) || 0,
    },
  );
}

const pause = (milliseconds, signal) =>
  new Promise((resolve, reject) => {
    setTimeout(resolve, milliseconds);
    signal?.addEventListener('abort', () => reject(signal.reason), { once: true });
  });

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
export function complain(field, message) {
  field.setCustomValidity(message);
  field.reportValidity();
  field.addEventListener('input', () => field.setCustomValidity(''), { once: true });
}

/** A single notice outside a notice host. */
export function noticeElement([kind, text, ...more], attributes = {}) {
  const actions = more.map((one) =>
    typeof one === 'function' ? element('button', { onclick: one }, 'Try again') : one,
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
  const showResult = (notice) => showNotices([notice], $('outcome'));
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
  if (reason !== 'missing_tenant' || !field) return { message, actions: [] };
  const choose = () => {
    field.focus();
    field.showPicker();
  };
  return { message: 'No tenant selected.', actions: [element('button', { onclick: choose }, 'Select tenant')] };
}
