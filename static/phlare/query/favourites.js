// Favourite services, stored in the browser.
import { writeStored, readStored } from '../lib/storage.js';

const STORE = 'phlare-favourites';

/** The services whose name contains `text`: favourites first, then the others, each group sorted by name. */
export function sortServices(names, favourites, text) {
  const wanted = text.trim().toLowerCase();
  return names
    .filter((name) => name.toLowerCase().includes(wanted))
    .sort()
    .sort((a, b) => favourites.has(b) - favourites.has(a));
}

/** @returns {Set<string>} */
export const readFavourites = () => new Set([readStored(STORE) ?? []].flat());

export const writeFavourites = (favourites) => writeStored(STORE, [...favourites]);
