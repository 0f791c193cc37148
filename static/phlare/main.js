// The entry point of all pages, bundled with its imports into one file (phlareweb/web/bundling.py). A page's own modules
// run only on that page.
import { onDemand } from './on_demand.js';
import './shell.js';

const PAGES = {
  home: () => import('./attention.js'),
  explore: () => import('./explore.js'),
  diff: () => import('./diff.js'),
  upload: () => import('./upload.js'),
  overview: () => import('./overview.js'),
  calls: () => import('./overview.js'),
  libraries: () => import('./overview.js'),
  inbox: () => import('./inbox.js'),
  start: () => import('./start.js'),
  ring: () => import('./ring.js'),
  limits: () => import('./limits.js'),
  alerts: onDemand('alerts'),
  graph: onDemand('graph'),
  status: () => import('./status.js'),
};

PAGES[document.body.dataset.page]?.();
