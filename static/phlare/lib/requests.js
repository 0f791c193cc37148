// Sends requests to the server, with the tenant, the CSRF token, retries and cancellation.
import { meta } from './dom.js';
import { address, tenant, withParameters } from './urls.js';

const ATTEMPTS = 2;
/** Messages for the HTTP statuses that a reverse proxy sends. */
const PROXY_ERRORS = {
  413: 'the request is too large',
  429: 'too many requests',
  502: 'the server is unreachable',
  503: 'the server is unreachable',
  504: 'the server did not respond in time',
};

/** The current CSRF token: another tab may have signed in again since this page was rendered. */
const csrfToken = () => /(?:^|; )csrftoken=([^;]+)/.exec(document.cookie)?.[1] ?? meta('csrf');

/**
 * @typedef {object} RequestOptions
 * @property {string} [method] GET by default
 * @property {Record<string, any>} [parameters] the query string; see `withParameters`
 * @property {Record<string, string>} [headers]
 * @property {BodyInit} [body]
 * @property {AbortSignal} [signal]
 * @property {boolean} [keepalive] whether the request outlives the page
 * @property {number} [attempts] by default 2 for GET, and otherwise 1
 */

/**
 * A failed request, with the message of the server if it sent one. `status` is 0 without a response. `reason` is the
 * server's reason, or 'timeout', 'unreachable', 'incomplete', 'not_json' or 'proxy'. `body` is the JSON of the
 * response.
 */
export class RequestError extends Error {
  name = 'RequestError';

  constructor(message, { status = 0, reason = '', requestId = '', retryAfterSeconds = 0, body = {} } = {}) {
    super(message);
    this.status = status;
    this.reason = reason;
    this.requestId = requestId;
    this.retryAfterSeconds = retryAfterSeconds;
    this.body = body;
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
 * @param {string} path
 * @param {RequestOptions} [options]
 */
export const request = (path, options = {}) => withRetry(options, () => send(path, options));

/**
 * Get JSON.
 * @param {string} path
 * @param {RequestOptions} [options]
 */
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

/**
 * Call `attempt` until it succeeds, its error is not transient, or no attempts are left.
 * @template T
 * @param {RequestOptions} options
 * @param {() => Promise<T>} attempt
 */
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

/**
 * @param {string} path
 * @param {RequestOptions} options
 */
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
 * server. Behind a proxy that keeps its own request open, the server would not notice the abort by itself.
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
    // No status: a retry may succeed.
    throw new RequestError('The response was incomplete.', { reason: 'incomplete', requestId });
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
  // Alertmanager sends a string, /prometheus `error`.
  const message = typeof body === 'string' ? body : body.message || body.error;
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
