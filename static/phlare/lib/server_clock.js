// The current time of the server, for time ranges and ages: the clock of the browser may be wrong.
import { ago } from './format.js';

const MIN_MS = 10_000; // smaller offsets are ignored, because a slow response looks like an offset

/**
 * By how much the server's clock is ahead of the browser's, in milliseconds.
 * @param serverMs when the server wrote the page; 0 if unknown
 * @param receivedMs when the page was received, by the browser's clock
 */
export function aheadBy(serverMs, receivedMs) {
  const ahead = serverMs - receivedMs;
  return serverMs > 0 && Math.abs(ahead) >= MIN_MS ? ahead : 0;
}

/** Both sizes are 0 until the page is completely loaded. */
const isFromCache = ({ deliveryType = '', transferSize, decodedBodySize }) =>
  deliveryType === 'cache' || (!transferSize && decodedBodySize > 0);

function measureOffset() {
  const navigation = /** @type {PerformanceNavigationTiming} */ (
    globalThis.performance?.getEntriesByType('navigation')[0]
  );
  const written = Number(globalThis.document?.querySelector('meta[name="phlare-now"]')?.content);
  if (!navigation || isFromCache(navigation)) return 0; // a cached page has an outdated timestamp
  // Ranges are whole milliseconds.
  return aheadBy(written, Math.round(Date.now() - performance.now() + navigation.responseStart));
}

const ahead = measureOffset();

/** Unix milliseconds. */
export const serverNow = () => Date.now() + ahead;

/**
 * How long ago a time was.
 * @param {number} atMs unix milliseconds
 */
export const since = (atMs) => ago((serverNow() - atMs) / 1000);
