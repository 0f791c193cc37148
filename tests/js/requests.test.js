// Requests of a page against a real server that sends faulty responses.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { after, before, beforeEach, test } from 'node:test';
import { request, getJson, sendJson } from '../../static/phlare/lib/requests.js';

const PROXY_PAGE = '<html><body><h1>Bad Gateway</h1></body></html>';
let server, base, responses, seen;

before(async () => {
  server = createServer((request, response) => {
    seen.push(request.method);
    (responses.length > 1 ? responses.shift() : responses[0])(response);
  });
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  base = `http://127.0.0.1:${server.address().port}/`;
});
after(() => {
  server.closeAllConnections();
  server.close();
});
beforeEach(() => {
  seen = [];
});

const whole = (response) => response.end('{"n": 1}');
const cut = (response) => {
  response.writeHead(200, { 'Content-Length': '100', 'X-Request-ID': 'feedc0de' });
  response.write('{"n": ');
  setImmediate(() => response.destroy());
};
const proxy = (status) => (response) => {
  response.writeHead(status, { 'Content-Type': 'text/html' });
  response.end(PROXY_PAGE);
};
const own = (status, message) => (response) => {
  response.writeHead(status, { 'Content-Type': 'application/json' });
  response.end(JSON.stringify({ message, reason: 'deadline' }));
};

test('a truncated response is retried once', async () => {
  responses = [cut, whole];
  assert.deepEqual(await getJson(base), { n: 1 });
  assert.equal(seen.length, 2);
});

test('a second truncated response is reported with its request id', async () => {
  responses = [cut];
  await assert.rejects(
    getJson(base),
    (error) => error.reason === 'incomplete' && error.requestId === 'feedc0de' && error.isTransient,
  );
  assert.equal(seen.length, 2);
});

test('a POST is never retried', async () => {
  responses = [cut];
  await assert.rejects(sendJson('POST', base));
  responses = [proxy(502)];
  await assert.rejects(sendJson('POST', base));
  assert.deepEqual(seen, ['POST', 'POST']);
});

test('an HTML page from a proxy is reported as not JSON', async () => {
  responses = [proxy(200)];
  await assert.rejects(getJson(base), { reason: 'not_json', status: 200 });
  assert.equal(seen.length, 1);
});

for (const status of [413, 429, 502, 504]) {
  test(`an error from a proxy is distinguished from one from the server: ${status}`, async () => {
    responses = [proxy(status)];
    await assert.rejects(request(base, { attempts: 1 }), { status, reason: 'proxy' });
    responses = [own(status, 'In its own words.')];
    await assert.rejects(request(base, { attempts: 1 }), { message: 'In its own words.', status, reason: 'deadline' });
  });
}

test('a hanging request is reported as a timeout', async () => {
  responses = [() => {}];
  await assert.rejects(getJson(base, { signal: AbortSignal.timeout(500) }), {
    name: 'RequestError',
    reason: 'timeout',
    status: 0,
  });
  assert.equal(seen.length, 1);
});

test('the first error is reported if the retry times out', async () => {
  responses = [own(503, 'Redis is away.'), () => {}];
  await assert.rejects(getJson(base, { signal: AbortSignal.timeout(1900) }), {
    message: 'Redis is away.',
    status: 503,
  });
  responses = [own(503, 'Redis is away.')];
  await assert.rejects(getJson(base, { signal: AbortSignal.timeout(900) }), { message: 'Redis is away.' });
});

test('cancelling during the response raises AbortError', async () => {
  responses = [
    (response) => {
      response.writeHead(200, { 'Content-Length': '100' });
      response.write('{');
    },
  ];
  const controller = new AbortController();
  setTimeout(() => controller.abort(), 500);
  await assert.rejects(getJson(base, { signal: controller.signal }), { name: 'AbortError' });
});

test('an aborted query is cancelled on the server, and a finished one is not', async () => {
  const sent = [],
    { fetch } = globalThis;
  const untilAborted = (signal) =>
    new Promise((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason));
    });
  globalThis.fetch = (path, { method, headers, signal }) => {
    sent.push([method, path, headers['Phlare-Query-Id']]);
    return path.endsWith('slow') ? untilAborted(signal) : Promise.resolve(new Response('{}'));
  };
  try {
    const controller = new AbortController();
    await getJson('/quick', { signal: controller.signal });
    const slow = getJson('/slow', { signal: controller.signal });
    controller.abort();
    await assert.rejects(slow, { name: 'AbortError' });
  } finally {
    globalThis.fetch = fetch;
  }
  const [, [, , name]] = sent;
  assert.match(name, /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
  assert.deepEqual(sent.slice(2), [['DELETE', `/api/v1/queries/${name}`, undefined]]);
});
