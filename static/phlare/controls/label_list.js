// Labels as a list of name=value chips.
import { element } from '../lib/dom.js';

/** A list of the labels in an object; null if it is empty. */
export function labelList(labels) {
  const items = Object.entries(labels).map(([name, value]) =>
    element('li', {}, name === '__name__' ? value : `${name}=${value}`),
  );
  return items.length ? element('ul', { class: 'label-list' }, items) : null;
}
