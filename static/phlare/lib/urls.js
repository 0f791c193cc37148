// Builds the URLs of pages and of the API.
import { meta } from './dom.js';

/**
 * The URL of a path such as /api/v1/labels, including the site's base path.
 * @param {string} path
 */
export function address(path) {
  return path.startsWith('/') ? meta('base') + path : path;
}

/** The tenant in the URL; empty means the session's tenant, or the only one. */
export function tenant() {
  return meta('multitenancy') ? (new URLSearchParams(location.search).get('tenant') ?? '') : '';
}

/**
 * A path with a query string. Empty, null and undefined values are omitted; arrays become repeated parameters.
 * @param {string} path
 * @param {Record<string, any>} [parameters]
 */
export function withParameters(path, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    (Array.isArray(values) ? values : [values]).map((value) => [name, value]),
  );
  const query = new URLSearchParams(pairs.filter(([, value]) => value !== '' && value != null));
  return query.size ? `${path}?${query}` : path;
}
