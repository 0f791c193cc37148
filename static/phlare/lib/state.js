// Stores the page state in the URL, so that links share a view and Back works.

/**
 * Read values from a query string; the result has every key of `defaults`. Arrays are read from repeated parameters.
 */
export function readState(search, defaults) {
  const query = new URLSearchParams(search);
  return Object.fromEntries(
    Object.entries(defaults).map(([name, value]) => {
      if (!query.has(name)) return [name, value];
      return [name, Array.isArray(value) ? query.getAll(name).filter(Boolean) : query.get(name)];
    }),
  );
}

/** Write values to a query string, omitting defaults and preserving other parameters such as the tenant. */
export function writeState(search, values, defaults) {
  const query = new URLSearchParams(search);
  for (const [name, standard] of Object.entries(defaults)) {
    query.delete(name);
    const value = values[name] ?? standard;
    if (Array.isArray(value) ? value.join('\n') === standard.join('\n') : String(value) === String(standard)) continue;
    for (const item of [value].flat()) query.append(name, item);
    if (Array.isArray(value) && !value.length) query.append(name, ''); // an empty array overrides a non-empty default
  }
  return query.size ? `?${query}` : '';
}

/** The state of a page. `onchange(values)` is called after every change that did not come from `set`: Back, Forward. */
export class PageState {
  constructor(defaults, onchange = (_values) => {}) {
    this.defaults = defaults;
    /** @type {any} has the keys of `defaults` */
    this.values = readState(location.search, defaults);
    addEventListener('popstate', () => {
      this.values = readState(location.search, defaults);
      onchange(this.values);
    });
  }

  /** Change some values. `replace` adds no history entry, for changes during typing or dragging. */
  set(changes, { replace = false } = {}) {
    this.values = { ...this.values, ...changes };
    const search = writeState(location.search, this.values, this.defaults);
    if (search === location.search) return;
    history[replace ? 'replaceState' : 'pushState'](null, '', `${location.pathname}${search}${location.hash}`);
  }

  /** The URL of this page with some values changed. */
  link(changes) {
    return `${location.pathname}${writeState(location.search, { ...this.values, ...changes }, this.defaults)}`;
  }
}
