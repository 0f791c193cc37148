// Adds the page's tenant to the navigation links, and this tab's last time range and query to those with `data-keeps`.
import { tenant, withParameters } from '../lib/urls.js';

const STORE = 'phlare-looked-at';

/** Merge changes into the last viewed state of this page's tenant, as URL parameters of the explore page. */
function lookedAt(changes) {
  try {
    const stored = JSON.parse(sessionStorage.getItem(STORE));
    const looked = { ...(stored?.of === tenant() && stored.looked), ...changes };
    if (changes) sessionStorage.setItem(STORE, JSON.stringify({ of: tenant(), looked }));
    return looked;
  } catch {
    return changes ?? {};
  } // without storage, only the links of this page get the state
}

/**
 * Update the links.
 * @param [changes] the page's `from` and `until`, and optionally its `query`, `type` and `code`
 */
export function linkMenu(changes) {
  const last = lookedAt(changes),
    parameters = { query: last, range: { from: last.from, until: last.until } };
  for (const link of document.querySelectorAll('.top a[href], a[data-keeps]')) {
    if (link.pathname.includes('/admin/')) continue;
    link.href = withParameters(link.pathname, { ...parameters[link.dataset.keeps], tenant: tenant() });
  }
}

/** Store a query with its profile type and range for use in the navigation links. */
export const storeMenuQuery = ({ query, type, from, until, code }) => linkMenu({ query, type, from, until, code });
