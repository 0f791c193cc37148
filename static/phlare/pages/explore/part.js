// A part of the explore page that loads its own data, such as the timeline or the flame graph.
import { CachedLoader } from '../../lib/cached_loader.js';
import { $ } from '../../lib/dom.js';

export class Part extends CachedLoader {
  /** The last response, or null if there is none. */
  response = null;
  /** The parameters of that response. They differ from the page's state while a request runs, and if it fails. */
  parameters = null;
  /** The error of the last request, or null if it succeeded. */
  error = null;
  /** Counts the calls of `PageParts.load`, so that an older call can see that it was overtaken. */
  generation = 0;

  /**
   * @param {string} id of the element that shows the progress
   * @param {string} name for messages, such as "the timeline"
   * @param {ConstructorParameters<typeof CachedLoader>[1]} [options]
   */
  constructor(id, name, options) {
    super($(id), { what: `Loading ${name}`, ...options });
    this.name = name;
  }
}
