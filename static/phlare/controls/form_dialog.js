// Modal dialogs whose form sends one request. Templates end the form with templates/ingest/dialog_buttons.html.
import { $ } from '../lib/dom.js';
import { failure, showNotices } from '../lib/notices.js';
import { request } from '../lib/requests.js';

export const postJson = (path, body, headers = {}) =>
  request(path, {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { 'Content-Type': 'application/json', ...headers },
  });

/**
 * Open a dialog. Submitting it awaits `send()`; if that fails, the dialog stays open and shows `problem` with the
 * cause.
 */
export function openForm(id, problem, send, notices = []) {
  const dialog = $(id),
    host = $(`${id}-notices`),
    submit = $(`${id}-submit`);
  $(`${id}-cancel`).onclick = () => dialog.close();
  dialog.onsubmit = async (event) => {
    event.preventDefault();
    submit.disabled = true;
    try {
      await send();
      dialog.close();
    } catch (error) {
      showNotices([failure(problem, error)], host);
    }
    submit.disabled = false;
  };
  showNotices(notices, host);
  dialog.showModal();
}

/** Await `send()` after a confirmation (templates/ingest/confirm_dialog.html). */
export function confirmAction(question, send) {
  $('confirm-question').textContent = question;
  openForm('confirm', 'Failed', send);
  $('confirm-cancel').focus();
}

/** Send DELETE to `path` after a confirmation, then call `ondone`. */
export function confirmDeletion(question, path, ondone, headers = {}) {
  confirmAction(question, () => request(path, { method: 'DELETE', headers }).then(ondone));
}
