// The Share button: copies a link with absolute times, and shows it for manual copying if the browser denies access.
import { attachPanel } from './menu.js';
import { copyText } from '../lib/clipboard.js';
import { element } from '../lib/dom.js';

/**
 * @param {HTMLElement} button
 * @param {() => string} linkOf returns the link to the current view
 */
export function attachShare(button, linkOf) {
  attachPanel(
    button,
    (panel) => {
      const link = linkOf(),
        status = element('p', { role: 'status' });
      const field = element('input', {
        readonly: true,
        value: link,
        'aria-label': 'Link',
        onfocus: () => field.select(),
      });
      panel.append(status, field);
      copyText(link).then((isCopied) => {
        status.textContent = isCopied
          ? 'Link copied. It always shows this time range.'
          : 'Copy this link. It always shows this time range.';
        field.focus();
      });
      return field;
    },
    { label: 'Share' },
  );
}
