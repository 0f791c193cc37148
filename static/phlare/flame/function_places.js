// Source locations of functions by name, for tooltips and tables. Filled in by pages that load them.
import { visible } from './frame_name.js';

const places = new Map();

/** Replace the known locations with a response of /api/v1/functions. */
export function setPlaces({ files, functions }) {
  places.clear();
  for (const [name, file, line] of functions) places.set(name, visible(files[file]) + (line ? `:${line}` : ''));
}

/** File and line of a function, empty if unknown. */
export const placeOf = (name) => places.get(name) ?? '';
