// A second skip link for the flame graph, which is many tab stops away from the start of the page.
import { element } from '../lib/dom.js';

/** Add a link that focuses the graph in `host`, so that its keys work at once, or else the first table or button. */
export function offerSkipLink(host) {
  const visible = (selector) => [...host.querySelectorAll(selector)].find((target) => target.checkVisibility());
  const skip = (event) => {
    event.preventDefault(); // a fragment would add a history entry
    (visible('.flame-graph') ?? visible('[tabindex="0"], button'))?.focus();
  };
  document
    .querySelector('.skip')
    .after(element('a', { class: 'skip', href: `#${host.id}`, onclick: skip }, 'Skip to flame graph'));
}
