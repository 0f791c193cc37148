// Creates, finds and updates elements.

/**
 * The element with this id, or null if the page has none.
 * @param {string} id
 */
export function $(id) {
  return /** @type {PageElement} */ (document.getElementById(id));
}

/** A value that the server has put into the page's head (templates/base.html); empty if there is none. */
export function meta(name) {
  return globalThis.document?.querySelector(`meta[name="phlare-${name}"]`)?.content ?? '';
}

/**
 * Create an element. Strings become text, never markup. Attributes that start with "on" are listeners. Null attributes
 * are omitted, and so are false ones unless they start with "aria-". Buttons submit only if their type says so.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, any>} [attributes]
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  if (made instanceof HTMLButtonElement) made.type = 'button';
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) made.addEventListener(name.slice(2), value);
    else if (name === 'style')
      made.style.cssText = value; // the Content Security Policy blocks style attributes
    else if (typeof value === 'boolean' && !name.startsWith('aria-')) made.toggleAttribute(name, value);
    else if (value != null) made.setAttribute(name, value);
  }
  made.append(...children.flat().filter((child) => child != null && child !== false));
  return made;
}

/** The elements in `host` that the Tab key reaches. */
function reachable(host) {
  return [...host.querySelectorAll('a[href], button:enabled, input, select, summary, [tabindex="0"]')];
}

export function cell(...content) {
  return element('td', {}, ...content);
}

export function numberCell(content) {
  return element('td', { class: 'number' }, content);
}

export function headCell(...content) {
  return element('th', { scope: 'row' }, ...content);
}

/** An emphasised word. */
export function badge(text) {
  return element('span', { class: 'badge' }, text);
}

/** The children of a dl element, from [name, text] pairs. */
export function terms(pairs) {
  return pairs.flatMap(([name, text]) => [element('dt', {}, name), element('dd', {}, text)]);
}

/** Set a text only if it differs, to preserve the user's selection. */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** Replace the children of a host. The focus is restored by the enclosing data-key, or else by position. */
export function refill(host, ...children) {
  const keyOf = (control) => control.closest('[data-key]')?.dataset.key;
  const held = host.contains(document.activeElement) ? document.activeElement : null;
  const key = held && keyOf(held),
    at = held ? reachable(host).indexOf(held) : -1;
  host.replaceChildren(...children);
  if (at < 0) return;
  const now = reachable(host);
  ((key && now.find((control) => keyOf(control) === key)) ?? now[Math.min(at, now.length - 1)])?.focus({
    preventScroll: true,
  });
}
