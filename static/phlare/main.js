// The entry point of all pages, bundled with its imports into one file (phlareweb/web/bundling.py). A page's own modules
// run only on that page.
import { onDemand } from './on_demand.js';
import './shell.js';

const PAGES = {
  home: () => import('./fleet.js'),
  explore: () => import('./explore.js'),
  diff: () => import('./diff.js'),
  upload: () => import('./upload.js'),
  service: () => import('./fleet.js'),
  endpoint: () => import('./fleet.js'),
  incidents: () => import('./fleet.js'),
  libraries: () => import('./fleet.js'),
  inbox: () => import('./inbox.js'),
  start: () => import('./start.js'),
  ring: () => import('./ring.js'),
  limits: () => import('./limits.js'),
  alerts: onDemand('alerts'),
  tokens: onDemand('tokens'),
  graph: onDemand('graph'),
  status: () => import('./status.js'),
};

PAGES[document.body.dataset.page]?.();
