// Stores JSON values in the browser. Users can block that, so every caller must work without it.

/** Read a value from localStorage; null if it is missing or storage is unavailable. */
export const readStored = (name) => {
  try {
    return JSON.parse(localStorage.getItem(name));
  } catch {
    return null;
  }
};
export const writeStored = (name, value) => {
  try {
    localStorage.setItem(name, JSON.stringify(value));
  } catch {
    /* until the page is closed */
  }
};
