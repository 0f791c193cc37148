// The entry point of all pages, bundled with its imports into one file (phlareweb/server/web/bundling.py). A page's own
// modules run only on that page.
import { onDemand } from './lib/on_demand.js';
import './shell/shell.js';

const PAGES = {
  home: () => import('./pages/fleet/fleet.js'),
  explore: () => import('./pages/explore/explore.js'),
  diff: () => import('./pages/diff/diff.js'),
  upload: () => import('./pages/upload/upload.js'),
  service: () => import('./pages/fleet/fleet.js'),
  endpoint: () => import('./pages/fleet/fleet.js'),
  incidents: () => import('./pages/fleet/fleet.js'),
  libraries: () => import('./pages/fleet/fleet.js'),
  inbox: () => import('./pages/inbox.js'),
  start: () => import('./pages/start.js'),
  ring: () => import('./pages/ring/ring.js'),
  limits: onDemand('limits'),
  alerts: onDemand('alerts'),
  tokens: onDemand('tokens'),
  graph: onDemand('graph'),
  status: () => import('./pages/status/status.js'),
};

PAGES[document.body.dataset.page]?.();
