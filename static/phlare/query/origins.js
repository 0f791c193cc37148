// Hiding, focusing on and grouping by library or file. The server does this, because a graph has only function names.
// The name alone does not distinguish a library's `run` from the program's.
import { attachPanel } from '../controls/menu.js';
import { visible } from '../flame/frame_name.js';
import { $, element } from '../lib/dom.js';
import { failure, noticeElement } from '../lib/notices.js';
import { onDemand } from '../lib/on_demand.js';

/** Page state, with the API's parameter names. An origin is `library:NAME` or `file:PATH`. */
export const ALL_ORIGINS = { hide: [], focus: '', frames: '', code: '' };

export const originsOf = ({ hide, focus, frames, code }) => ({ hide, focus, frames, code });

/** Describe the active filters; empty if there are none. */
export function originsText({ hide, focus, frames }) {
  const named = (origin) => visible(origin.slice(origin.indexOf(':') + 1));
  return [
    frames && `Each frame is a ${frames}.`,
    focus && `Only stacks through ${named(focus)}; percentages are relative to these stacks.`,
    hide.length && `Merged into callers: ${hide.map(named).join(', ')}.`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** A caveat for source lines, to which the filters do not apply; empty if there are no filters. */
export const sourceNote = (values) =>
  (originsText(values) && 'These lines cover all calls, regardless of the library and file filters.') ||
  (values.code === 'own' ? 'In these lines, Self excludes library calls.' : '');

/** Show the state of the "My code / Everything" switch. Switching drops the steps, because they name frames. */
export function showCodeSwitch({ code }, change) {
  for (const button of $('code').children) {
    button.ariaPressed = String((button.value === 'own') === (code === 'own'));
    button.onclick = () => change({ code: button.value, steps: '' });
  }
}

/** The notices about the active filters. */
export function originsNotices(values, change) {
  const text = originsText(values);
  const showAll = () => change({ ...ALL_ORIGINS, ...((values.frames || values.code) && { steps: '', fn: '' }) });
  return text ? [['info', text, element('button', { onclick: showAll }, 'Show all functions')]] : [];
}

/**
 * Make a button open the list of libraries and files.
 * @param page see origins_menu.js
 */
export function offerOrigins(button, page) {
  const menu = onDemand('originsMenu');
  attachPanel(button, (panel) => {
    const host = panel.appendChild(element('div', { class: 'origins' }));
    menu().then(
      ({ OriginsMenu }) => new OriginsMenu(host, page),
      (error) => host.append(noticeElement(failure('Could not list libraries', error))),
    );
  });
}
