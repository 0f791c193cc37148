// The current user and their permissions.
import { getJson } from './requests.js';
import { tenant } from './urls.js';

let cached = null;

/** The current user: the response of /api/v1/whoami, requested once per script. */
export const whoAmI = () => (cached ??= getJson('/api/v1/whoami'));

/**
 * Scopes of the user in the tenant of this page: a set of push, query, admin. All scopes if access control is disabled.
 */
export async function allowedScopes() {
  const who = await whoAmI();
  if (!who.access_enabled || who.is_operator) return new Set(['push', 'query', 'admin']);
  const tenantName = tenant() || who.tenant || (who.grants.length === 1 ? who.grants[0].tenant : 'anonymous');
  return new Set(who.grants.find((grant) => grant.tenant === tenantName)?.scopes ?? []);
}
