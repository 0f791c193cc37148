// Stores JSON values in the browser. Users can block that, so every caller must work without it.

/**
 * Read a value from localStorage; null if it is missing or storage is unavailable.
 * @param {string} name
 */
export function readStored(name) {
  try {
    return JSON.parse(localStorage.getItem(name));
  } catch {
    return null;
  }
}

/**
 * Write a value to localStorage, if that is available.
 * @param {string} name
 */
export function writeStored(name, value) {
  try {
    localStorage.setItem(name, JSON.stringify(value));
  } catch {
    // The user's choice then lasts only until the page is closed.
  }
}
