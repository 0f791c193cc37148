// The Settings menu in the header of the pages and of the admin.

/** Close the menu with Escape or when the user interacts with something else. */
export function closableMenu(menu) {
  const leave = ({ target }) => {
    if (!menu.contains(target)) menu.open = false;
  };
  for (const event of ['click', 'focusin']) document.addEventListener(event, leave);
  menu.addEventListener('keydown', ({ key }) => {
    if (key !== 'Escape' || !menu.open) return;
    menu.open = false;
    menu.firstElementChild.focus();
  });
}
