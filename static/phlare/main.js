// The one script of all pages. It is sent with all it imports in one file (phlareweb/bundling.py); a page's own modules run
// on that page only.
import './shell.js';

const PAGES = {
  home: () => import('./attention.js'),
  explore: () => import('./explore.js'),
  diff: () => import('./diff.js'),
  upload: () => import('./upload.js'),
  overview: () => import('./overview.js'),
  libraries: () => import('./overview.js'),
  inbox: () => import('./inbox.js'),
  start: () => import('./start.js'),
  ring: () => import('./ring.js'),
  limits: () => import('./limits.js'),
  alerts: () => import('./alerts.js'),
  status: () => import('./status.js'),
};

PAGES[document.body.dataset.page]?.();
