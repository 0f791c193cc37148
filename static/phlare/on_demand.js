// Views that few visits open. Each is a script of its own (phlareweb/static_files.py), which templates/ingest/on_demand.html names.
import { $ } from './page.js';

/** A function that loads a script when it is first called, and always resolves with what `make` made of its exports. */
export function onDemand(name, make = (exports) => exports) {
  let made;
  // Browsers do not ask again for a module that failed, and after an upgrade of the server it has another address.
  const lost = () => { throw Object.assign(new Error('Its script is missing. Reload the page.'), { isFinal: true }); };
  return () => (made ??= import($('on-demand').dataset[name]).then(make, lost));
}
