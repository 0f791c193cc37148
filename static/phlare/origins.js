// Hiding, focusing on and grouping by library or file. The server does it, for a graph has functions by name alone.
import { visible } from './frame_name.js';
import { opens } from './menu.js';
import { onDemand } from './on_demand.js';
import { element, failure, noticeElement } from './page.js';

/** State of a page, with the names that the API has. An origin is `library:NAME` or `file:PATH`. */
export const ALL_ORIGINS = { hide: [], focus: '', frames: '' };

export const originsOf = ({ hide, focus, frames }) => ({ hide, focus, frames });

/** What is chosen, in sentences; empty where nothing is. */
export function originsText({ hide, focus, frames }) {
  const named = (origin) => visible(origin.slice(origin.indexOf(':') + 1));
  return [
    frames && `Each frame is a ${frames}.`,
    focus && `Only stacks through ${named(focus)}; percentages refer to these.`,
    hide.length && `Merged into callers: ${hide.map(named).join(', ')}.`,
  ].filter(Boolean).join(' ');
}

/** The notices of a page about its choice. */
export function originsNotices(values, change) {
  const text = originsText(values);
  const showAll = () => change({ ...ALL_ORIGINS, ...(values.frames && { steps: '', fn: '' }) });
  return text ? [['info', text, element('button', { onclick: showAll }, 'Show all functions')]] : [];
}

/** Make a button open the list of libraries and files. @param page as origins_menu.js wants it */
export function offerOrigins(button, page) {
  const menu = onDemand('originsMenu');
  opens(button, (panel) => {
    const host = panel.appendChild(element('div', { class: 'origins' }));
    menu().then(({ OriginsMenu }) => new OriginsMenu(host, page), (error) => host.append(noticeElement(failure('Could not list libraries', error))));
  });
}
