// The tenant's limits on query length and lookback.
import { getJson } from './requests.js';

const NO_BOUNDS = { length: Infinity, lookback: Infinity };
let cached = null;

async function fetchBounds() {
  const { limits } = await getJson('/api/v1/limits');
  // In seconds, 0 = no limit.
  const boundOf = (name) => 1000 * (limits.find((limit) => limit.name === name)?.in_force || Infinity);
  return { length: boundOf('max_query_length'), lookback: boundOf('max_query_lookback') };
}

/**
 * The limits in milliseconds, requested once per page; Infinity if unlimited or unknown.
 * @returns {Promise<{length: number, lookback: number}>}
 */
export function queryBounds() {
  cached ??= fetchBounds();
  return cached.catch(() => NO_BOUNDS);
}

/**
 * The longest range that ends now.
 * @returns {Promise<number>}
 */
export const longestRange = () => queryBounds().then(({ length, lookback }) => Math.min(length, lookback));
