// Keeps the reader's place while a page's content is replaced: the open rows, the focus and the scroll position.

/** Return the elements that the reader may be at, by a key that does not depend on their figures. */
function landmarks() {
  const elements = new Map(),
    counts = new Map();
  for (const element of document.querySelectorAll('main :is(h2, tr, summary, a, button, input, select, canvas)')) {
    const owner = element.closest('[data-key], [data-text], [id]');
    const name = `${owner.dataset.key ?? owner.dataset.text ?? owner.id} ${element.tagName}`;
    counts.set(name, (counts.get(name) ?? 0) + 1);
    elements.set(`${name} ${counts.get(name)}`, element);
  }
  return elements;
}

/** Whether new content would interrupt the reader, who is selecting text, pointing at a chart or filling in a form. */
export function isReaderBusy() {
  const isEdited = (input) => input.value !== input.defaultValue;
  return (
    !getSelection().isCollapsed ||
    Boolean(document.querySelector('main :is(input:focus, canvas:hover, .menu :focus)')) ||
    [...document.querySelectorAll('main form[method=post] input')].some(isEdited)
  );
}

/** Call `replaceContent`, and return the reader to the same place. */
export function preservePlace(replaceContent) {
  const places = [...landmarks()].map(([key, element]) => ({
    key,
    top: element.checkVisibility() ? element.getBoundingClientRect().top : -1,
    isOpen: element.parentNode.open,
    hasFocus: element === document.activeElement,
  }));
  const isScrolled = scrollY > 0;
  replaceContent();
  const elements = landmarks(),
    remaining = places.filter(({ key }) => elements.has(key));
  for (const { key, isOpen, hasFocus } of remaining) {
    if (isOpen !== undefined) elements.get(key).parentNode.open = isOpen;
    if (hasFocus) elements.get(key).focus({ preventScroll: true });
  }
  const anchor = remaining.find(({ top }) => top >= 0);
  if (isScrolled && anchor) scrollBy(0, elements.get(anchor.key).getBoundingClientRect().top - anchor.top);
}
