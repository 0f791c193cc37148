// Additions to django-unfold: the theme and time zone of the other pages, keyboard access to menus, a copy button.
import { closableMenu } from './controls/settings_menu.js';
import { timeZoneButton } from './lib/time_zone.js';

/** The keys under which the pages (theme.js) and django-unfold store the theme. */
const PAGES = 'phlare-theme',
  ADMIN = 'adminTheme';
const isChosen = (theme) => theme === 'dark' || theme === 'light';

/** Clickable elements of django-unfold that are not buttons, so the keyboard does not reach them. */
const CONTROLS = '[x-on\\:click]:not(a[href], button, input, #changelist-filter-close)';
/** Accessible names of icon buttons, by icon name. */
const SYMBOL_NAMES = {
  left_panel_close: 'Toggle sidebar',
  left_panel_open: 'Toggle sidebar',
  close: 'Close',
  more_vert: 'More',
  visibility: 'Show password',
};
const MENUS = 'nav, #changelist-filter';
/** The last opened menu and its button. */
let opened = null;

// Before the first paint: use the theme that was chosen on the pages, and pass changes back when leaving.
try {
  const chosen = localStorage.getItem(PAGES);
  localStorage.setItem(ADMIN, isChosen(chosen) ? chosen : 'auto');
  addEventListener('pagehide', () => {
    const theme = localStorage.getItem(ADMIN);
    if (isChosen(theme)) localStorage.setItem(PAGES, theme);
    else localStorage.removeItem(PAGES);
  });
} catch {
  /* without storage the system theme is used */
}

document.addEventListener('DOMContentLoaded', () => {
  timeZoneButton();
  const menu = document.querySelector('.top #menu'); // absent in pop-ups and on the sign-in page
  if (menu) closableMenu(menu);
});

document.addEventListener('alpine:initialized', () => {
  for (const control of document.querySelectorAll(CONTROLS)) {
    control.tabIndex = 0;
    control.setAttribute('role', 'button');
    const name = SYMBOL_NAMES[control.textContent.trim()];
    if (name) control.setAttribute('aria-label', name);
  }
  // A date and its time share one label, which is attached to neither input.
  for (const input of document.querySelectorAll('.datetime input[placeholder]')) {
    input.setAttribute('aria-label', input.placeholder);
  }
  for (const symbol of document.querySelectorAll('.material-symbols-outlined:not([role])')) {
    // Hide icons next to text from screen readers.
    if (symbol.parentElement.textContent.trim() !== symbol.textContent.trim())
      symbol.setAttribute('aria-hidden', 'true');
  }
});

document.addEventListener('keydown', (event) => {
  const control = event.target.closest?.(CONTROLS);
  if (control && (event.key === 'Enter' || event.key === ' ')) {
    event.preventDefault();
    control.click();
  } else if (event.key === 'Escape' && opened?.menu.checkVisibility()) {
    const { menu, opener } = opened;
    opened = null;
    (menu.querySelector('#changelist-filter-close') ?? opener).click();
    focusWhenClosed(menu, opener);
  }
});

/** The filter sheet traps the focus until it has closed, and then returns it to an element of its own. */
function focusWhenClosed(menu, opener) {
  if (!menu.checkVisibility()) opener.focus();
  else if (!opened) requestAnimationFrame(() => focusWhenClosed(menu, opener));
}

// Opening a menu by keyboard moves the focus into it.
document.addEventListener(
  'click',
  (event) => {
    const opener = event.target.closest?.(CONTROLS);
    if (!opener) return;
    const before = new Set([...document.querySelectorAll(MENUS)].filter((menu) => menu.checkVisibility()));
    requestAnimationFrame(() =>
      requestAnimationFrame(() => {
        const menu = [...document.querySelectorAll(MENUS)].find(
          (candidate) => !before.has(candidate) && candidate.checkVisibility(),
        );
        if (!menu) return;
        opened = { menu, opener };
        if (!event.detail) menu.querySelector('a[href], button, input, select, [role=button]')?.focus();
      }),
    );
  },
  true,
);

document.addEventListener('click', async (event) => {
  const button = event.target.closest?.('.admin-copy');
  if (!button) return;
  event.preventDefault();
  const token = document.getElementById('token'),
    message = document.getElementById('copied');
  try {
    await navigator.clipboard.writeText(token.textContent);
    message.textContent = 'Copied';
  } catch {
    // Browsers deny clipboard access over plain HTTP: select the token instead.
    getSelection().selectAllChildren(token);
    message.textContent = 'Press Ctrl+C to copy.';
  }
});

// The second click of a double-click would submit a form again, or confirm the page that the first one has opened.
document.addEventListener(
  'click',
  (event) => {
    if (event.detail > 1 && event.target.closest?.('button, input')?.type === 'submit') event.preventDefault();
  },
  true,
);

// Cancel on a confirmation returns to the form, which the browser fills in again. A link would load it anew.
document.addEventListener('click', (event) => {
  if (!event.target.closest?.('form:has([name="confirmed"]) a') || history.length < 2) return;
  event.preventDefault();
  history.back();
});
