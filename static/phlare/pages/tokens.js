// The tokens page: creates API tokens for the usual purposes, and lists, revokes and takes over tokens.
import { confirmAction, confirmDeletion } from '../controls/form_dialog.js';
import { copyText } from '../lib/clipboard.js';
import { $, cell, element, refill } from '../lib/dom.js';
import { allowedScopes, whoAmI } from '../lib/identity.js';
import { failure, showNotices } from '../lib/notices.js';
import { getJson, sendJson } from '../lib/requests.js';
import { serverNow, since } from '../lib/server_clock.js';
import { dateTime } from '../lib/time_range.js';

const PATH = '/api/v1/tokens';

function row(
  {
    prefix,
    name,
    scopes,
    suspended_scopes: suspended,
    owner,
    created_at: created,
    created_by: author,
    last_used_at: used,
    expires_at: expires,
  },
  userName,
) {
  const expiresMs = Date.parse(expires);
  const revoke = () => {
    $('confirm-submit').textContent = 'Revoke';
    confirmDeletion(
      `Revoke ${name} (${prefix})? Programs that use it are rejected within seconds.`,
      `${PATH}/${prefix}`,
      () => {
        $('created').hidden ||= $('variables').textContent.includes(prefix);
        return load();
      },
    );
  };
  const takeOver = () => {
    $('confirm-submit').textContent = 'Take over';
    confirmAction(
      `Take over ${name} (${prefix})? Your rights then limit it. Anyone who has a copy of the token can use it.`,
      () => sendJson('POST', `${PATH}/${prefix}/take-over`).then(load),
    );
  };
  const isOfOtherUser = owner !== null && owner !== userName;
  return element(
    'tr',
    { 'data-key': prefix },
    cell(name, ' ', element('code', {}, `${prefix}…`)),
    cell(scopes.map((scope) => (suspended.includes(scope) ? `${scope} (suspended)` : scope)).join(', ')),
    cell(owner === null ? 'the operator' : owner || 'a deleted user'),
    cell(`${dateTime(Date.parse(created))} by ${author}`),
    cell(
      used ? element('span', { title: 'Updated once per hour' }, `used ${since(Date.parse(used))}`) : 'no use recorded',
    ),
    cell(expires ? `${expiresMs > serverNow() ? 'expires' : 'expired'} ${dateTime(expiresMs)}` : 'never expires'),
    cell(
      element('button', { 'aria-label': `Revoke ${name}`, onclick: revoke }, 'Revoke'),
      ' ',
      isOfOtherUser ? element('button', { 'aria-label': `Take over ${name}`, onclick: takeOver }, 'Take over') : '',
    ),
  );
}

async function load() {
  try {
    const scopes = await allowedScopes(); // none if no tenant is selected, which the request below reports
    if (scopes.size && !scopes.has('admin')) {
      showNotices([['info', 'Managing tokens requires the admin role. Ask an admin for a token.']]);
      return;
    }
    const tokens = (await getJson(PATH)).tokens.filter((token) => !token.revoked_at);
    const { name } = await whoAmI();
    refill($('tokens').tBodies[0], ...tokens.map((token) => row(token, name)));
    $('tokens').parentElement.hidden = !tokens.length;
    $('manage').hidden = false;
    showNotices([]);
  } catch (error) {
    showNotices([failure('Could not load the tokens', error, load)]);
  }
}

async function create({ target: button, detail: clicks }) {
  if (clicks > 1) return; // the response to the first click of a double-click may have enabled the button again
  const parameters = {
    name: $('token-name').value.trim() || button.name,
    scopes: button.value,
    expires_in: $('token-lifetime').value,
  };
  button.disabled = true;
  try {
    const { token } = await sendJson('POST', PATH, { parameters });
    $('variables').textContent = `export PHLARE_URL=${$('manage').dataset.origin}\nexport PHLARE_TOKEN=${token}`;
    $('copy-token').onclick = async () => {
      $('copied').textContent = (await copyText(token)) ? 'Copied.' : 'Could not copy: select the token instead.';
    };
    $('token-name').value = $('copied').textContent = '';
    $('created').hidden = false;
    $('copy-token').focus();
    await load();
  } catch (error) {
    showNotices([failure('Could not create the token', error)]);
  }
  button.disabled = false;
}

if ($('manage')) {
  for (const button of $('purposes').querySelectorAll('button')) button.addEventListener('click', create);
  load();
}
