// Adds the page's tenant to the navigation links, and this tab's last query to the Explore and Diff links.
import { tenant, withParameters } from './page.js';

const STORE = 'phlare-looked-at';
let looked = null; // this page's query, as URL parameters of the explore page

/** The last viewed query of this page's tenant. */
function lookedAt() {
  try {
    if (looked) sessionStorage.setItem(STORE, JSON.stringify({ of: tenant(), looked }));
    const stored = JSON.parse(sessionStorage.getItem(STORE));
    return stored?.of === tenant() ? stored.looked : {};
  } catch { return looked ?? {}; } // without storage, links of this page alone know
}

export function linkMenu() {
  const last = lookedAt();
  for (const link of document.querySelectorAll('.top a[href]')) {
    if (link.pathname.includes('/admin/')) continue;
    link.href = withParameters(link.pathname, { ...('keeps' in link.dataset ? last : {}), tenant: tenant() });
  }
}

/** Store a query with its profile type and range for use in the navigation links. */
export function keepInMenu({ query, type, from, until }) {
  looked = { query, type, from, until };
  linkMenu();
}
