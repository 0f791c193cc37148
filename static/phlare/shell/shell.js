// What all pages share: theme, time zone, tenant, navigation and expanders.
import { watchHealth } from './health.js';
import { linkMenu } from '../controls/menu_links.js';
import { closableMenu } from '../controls/settings_menu.js';
import { $ } from '../lib/dom.js';
import { whoAmI } from '../lib/identity.js';
import { sendJson } from '../lib/requests.js';
import { timeZoneButton } from '../lib/time_zone.js';
import { tenant } from '../lib/urls.js';

function themeButton() {
  const button = $('theme');
  const next = () => (document.documentElement.dataset.theme === 'light' ? 'dark' : 'light');
  const updateLabel = () => {
    button.title = `Use ${next()} colours`;
    button.setAttribute('aria-label', button.title);
  };
  document.addEventListener('themechange', updateLabel);
  button.addEventListener('click', () => document.dispatchEvent(new CustomEvent('themechosen', { detail: next() })));
  updateLabel();
}

/** The tenant is in the URL: selecting one opens a new URL, and the navigation links include it. */
async function tenantSwitch() {
  const input = $('tenant');
  if (!input) return;
  showTenant();
  $('tenant-form').addEventListener('submit', (event) => {
    event.preventDefault();
    choose(input.value.trim());
  });
  input.addEventListener('change', () => choose(input.value.trim()));
  const who = await whoAmI();
  input.placeholder = who.tenant || 'Select tenant';
  $('tenants').replaceChildren(...who.tenants.map((name) => new Option(name)));
  if (tenant() || !who.tenant) return;
  // Pin the tenant in the URL: switching in another tab changes the session, but must not change this page.
  const query = new URLSearchParams(location.search);
  query.set('tenant', who.tenant);
  history.replaceState(history.state, '', `${location.pathname}?${query}${location.hash}`);
  showTenant();
}

function showTenant() {
  $('tenant').value = tenant();
  linkMenu();
}

async function choose(name) {
  if (name === tenant()) return;
  const who = await whoAmI();
  if (who.access_enabled && name && !name.includes('|'))
    await sendJson('POST', '/api/v1/whoami/tenant', { parameters: { tenant: name } }).catch(() => {});
  const query = new URLSearchParams(location.search);
  if (name) query.set('tenant', name);
  else query.delete('tenant');
  location.assign(`${location.pathname}${query.size ? `?${query}` : ''}`);
}

for (const button of document.querySelectorAll('.expander'))
  button.addEventListener('click', () => {
    button.ariaExpanded = String(button.ariaExpanded !== 'true');
  });
themeButton();
timeZoneButton();
watchHealth();
closableMenu($('menu'));
linkMenu();
tenantSwitch().catch(() => {}); // the page itself reports an unreachable server
