// The message format in the form for a new receiver. The server reads it from the start of the URL.

import { $ } from '../../lib/dom.js';

/** Clear the form. A pasted URL then preselects the format whose pattern it matches. */
export function resetReceiverForm() {
  const [url, select] = [$('receiver-url'), $('receiver-format')];
  let chosen = 0;
  const show = (index) => {
    select.selectedIndex = index;
    $('receiver-hint').textContent = select.options[index].dataset.hint;
  };
  $('receiver-form').reset();
  select.onchange = () => {
    chosen = select.selectedIndex;
    show(chosen);
  };
  url.oninput = () => {
    const matched = [...select.options].findIndex(
      ({ dataset: { pattern } }) => pattern && new RegExp(pattern).test(url.value),
    );
    show(matched < 0 ? chosen : matched);
  };
  show(chosen);
}

export function receiverUrl() {
  const url = $('receiver-url').value;
  return /^https?:/i.test(url) ? $('receiver-format').selectedOptions[0].dataset.prefix + url : url;
}
