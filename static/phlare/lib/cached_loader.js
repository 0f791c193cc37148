// A loader that caches its last response, so that each part of a page reloads only when its parameters change.
import { Loader } from './loader.js';
import { getPartial } from './requests.js';
import { tenant, withParameters } from './urls.js';

export class CachedLoader extends Loader {
  /**
   * `get(path, parameters, signal)` makes the request.
   * @param {HTMLElement} host
   * @param {{get?: typeof getPartial, what?: string, skeleton?: string}} [options] `get` sends the request; the others
   *   are those of Loader
   */
  constructor(host, { get = getPartial, ...options } = {}) {
    super(host, options);
    this.get = get;
  }

  /** Load data, or return the cached result if the request is unchanged. Returns undefined if loading was cancelled. */
  load(path, parameters) {
    const key = `${tenant()} ${withParameters(path, parameters)}`;
    if (key !== this.key) {
      this.key = key;
      this.running = this.fetch(key, path, parameters);
    }
    return this.running;
  }

  async fetch(key, path, parameters) {
    let data;
    try {
      data = await this.run((signal) => this.get(path, parameters, signal));
      return data;
    } finally {
      if (data === undefined && this.key === key) this.forget(); // failed or cancelled
    }
  }

  /** Invalidate the cache, so that the next call loads again. */
  forget() {
    this.key = null;
  }
}
