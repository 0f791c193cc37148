// Actions on ingesters: buttons, confirmation dialog, request, and result. The page has the template of the buttons,
// with their texts and requests, only for users who may use them.
import { $ } from '../../lib/dom.js';
import { quantity } from '../../lib/format.js';
import { act, failure, showNotices } from '../../lib/notices.js';
import { getJson } from '../../lib/requests.js';
import { healthNotices } from '../../shell/health.js';

/** Whether the user may manage ingesters. The page includes the dialog only for such users. */
export const mayAct = () => Boolean($('confirm'));

/** The buttons of one ingester; `node` is null for users without permission. */
export class ActionBar {
  constructor(id) {
    this.node = $('actions')?.content.firstElementChild.cloneNode(true) ?? null;
    this.node?.setAttribute('aria-label', `Actions for ${id}`);
    this.node?.addEventListener('click', ({ target }) => {
      if (target.closest('button')) confirm(this.instance, target);
    });
  }

  update(instance) {
    this.instance = instance;
    if (!this.node) return;
    const flags = {
      healthy: instance.healthy,
      absent: instance.isAbsent,
      readOnly: instance.read_only,
      prepared: instance.status.shutdown_prepared,
    };
    const isMet = (name) => !name || (name.startsWith('!') ? !flags[name.slice(1)] : Boolean(flags[name]));
    const focused = document.activeElement;
    for (const button of this.node.children) {
      const { shown, enabled, disabledReason } = button.dataset; // each is a flag, optionally negated with "!"
      button.hidden = !isMet(shown);
      button.disabled = !isMet(enabled);
      button.title = button.disabled ? disabledReason : '';
    }
    if (this.node.contains(focused) && (focused.hidden || focused.disabled))
      this.node.querySelector(':enabled:not([hidden])').focus();
  }
}

/** List the ingesters that were shut down, each with a button to undo that. */
export function showShutDown(ids) {
  const host = $('shut-down');
  if (host.dataset.names === ids.join()) return;
  host.dataset.names = ids.join();
  host.replaceChildren(
    ...ids.map((id) => {
      const node = $('left').content.cloneNode(true);
      node.querySelector('b').textContent = id;
      node
        .querySelector('button')
        ?.addEventListener('click', () => act(`Restart: ${id}`, 'POST', `${pathOf(id)}/restart`));
      return node;
    }),
  );
}

function confirm(
  instance,
  { textContent: title, dataset: { method, path, consequence, forecast, typed, style = 'primary' } },
) {
  const dialog = $('confirm');
  const field = $('confirm-typed');
  const go = $('confirm-go');
  const plain = title.trim().replace('…', '');
  const held = instance.status.head_bytes
    ? `${quantity(instance.status.head_bytes, 'bytes')} of data in memory`
    : 'its data in memory';
  $('confirm-title').textContent = `${plain}: ${instance.id}`;
  $('confirm-text').textContent = consequence.replace('{id}', instance.id).replace('{held}', held);
  $('confirm-type').hidden = !typed;
  $('confirm-id').textContent = instance.id;
  go.textContent = plain;
  go.className = `push ${style}`;
  field.value = '';
  const check = () => {
    go.disabled = typed && field.value.trim() !== instance.id;
  };
  field.oninput = check;
  check();
  // Enter in the field triggers the button beside it, not the form's first button.
  field.onkeydown = (event) => {
    if (event.key === 'Enter') {
      event.preventDefault();
      if (!go.disabled) dialog.close('go');
    }
  };
  const controller = new AbortController();
  let shown = showForecast(instance.id, forecast, controller.signal);
  dialog.onclose = async () => {
    if (dialog.returnValue !== 'go') {
      controller.abort();
      return;
    }
    // The ring may have changed while the dialog was open. The user then confirms the new consequences.
    const confirmed = await shown;
    shown = showForecast(instance.id, forecast, controller.signal);
    const current = await shown;
    if (current.summary !== confirmed.summary) {
      $('confirm-title').textContent = `${plain}: ${instance.id} (the consequences have changed)`;
      dialog.returnValue = '';
      dialog.showModal();
      return;
    }
    const query = current.loss ? `?${new URLSearchParams({ accepted_loss: current.loss })}` : '';
    await act(`${plain}: ${instance.id}`, method, `${pathOf(instance.id)}/${path}${query}`);
    document.dispatchEvent(new Event('ringacted'));
  };
  dialog.returnValue = '';
  dialog.showModal();
  if (typed) field.focus();
}

/**
 * Show in the dialog which requests would be rejected after an action. Return its warning of lost data, and a summary
 * that changes if the consequences do.
 */
async function showForecast(id, action, signal) {
  const host = $('confirm-forecast');
  showNotices(action ? [['info', 'Checking which requests would be rejected…']] : [], host);
  if (!action) return {};
  try {
    const status = await getJson(`${pathOf(id)}/forecast`, { parameters: { action }, signal });
    showNotices([...(status.loss ? [['bad loss', status.loss]] : []), ...healthNotices(status)], host);
    return { loss: status.loss, summary: `${status.state} ${status.loss}` };
  } catch (error) {
    if (!signal.aborted) showNotices([failure('Could not check which requests would be rejected', error)], host);
    return {};
  }
}

const pathOf = (id) => `/api/v1/ring/instances/${encodeURIComponent(id)}`;
