// The dialog that saves a rule file. It replaces existing groups only after the user has confirmed that.
import { $, element } from '../../lib/dom.js';
import { failure, showNotices } from '../../lib/notices.js';
import { sendJson } from '../../lib/requests.js';
import { address, tenant, withParameters } from '../../lib/urls.js';

const EXISTS = 412;

/** `replaced` is the ETag of the existing groups, if the user has agreed to replace them. */
async function save(replaced = '') {
  const namespace = $('rule-namespace').value.trim();
  const headers = {
    'Content-Type': 'application/yaml',
    ...(replaced ? { 'If-Match': replaced } : { 'If-None-Match': '*' }),
  };
  showNotices([], $('rule-notices'));
  try {
    await sendJson('POST', `/prometheus/config/v1/rules/${encodeURIComponent(namespace)}`, {
      body: $('rule-text').value,
      headers,
    });
  } catch (error) {
    const replace = element('button', { type: 'button', onclick: () => save(error.body.etag) }, 'Replace');
    showNotices(
      [error.status === EXISTS ? ['warn', error.message, replace] : failure('Could not save the rule', error)],
      $('rule-notices'),
    );
    return;
  }
  $('rule').close();
  const alerts = element(
    'a',
    { class: 'button', href: withParameters(address('/alerts'), { tenant: tenant() }) },
    'Open alerts',
  );
  showNotices([['ok', `Saved in the namespace ${namespace}.`, alerts]], $('outcome'));
}

/** Make `button` open the dialog with the text that `draft()` returns. Edits are preserved until the draft changes. */
export function offerRule(button, draft) {
  let lastDraft = null;
  button.addEventListener('click', () => {
    const text = draft();
    if (text !== lastDraft) $('rule-text').value = lastDraft = text;
    showNotices([], $('rule-notices'));
    $('rule').showModal();
  });
  $('rule-cancel').addEventListener('click', () => $('rule').close());
  // "Replace" referred to the previous text.
  $('rule-form').addEventListener('input', () => showNotices([], $('rule-notices')));
  $('rule-form').addEventListener('submit', (event) => {
    event.preventDefault();
    save();
  });
}
