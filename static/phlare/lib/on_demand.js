// Loads rarely used views on demand. Each is a separate script (phlareweb/server/web/static_files.py), listed in
// templates/ingest/on_demand.html.
// Each script is self-contained and has a size limit. This duplicates a few kB of helpers, but shared chunks would cost
// every page more requests.
import { $ } from './dom.js';

/** A function that loads a script on its first call, and always resolves with the result of `make(exports)`. */
export function onDemand(name, make = (exports) => exports) {
  let made;
  // Browsers do not retry a module that failed to load, and its URL changes when the server is upgraded.
  const lost = () => {
    throw Object.assign(new Error('A script failed to load. Reload the page.'), { isFinal: true });
  };
  return () => (made ??= import($('on-demand').dataset[name]).then(make, lost));
}
