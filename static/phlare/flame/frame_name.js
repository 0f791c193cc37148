// Shortens frame names. The distinguishing part of a name is at its end: the function, then its type or module. The
// package in front is dimmed, and is dropped first.

/** File extensions: the dot before one is not a separator. */
const EXTENSION = /^(?:[cm]?[jt]sx?|py|rb|php|rs|go|so|java|cs|cc?|cpp|hp?p?)\b/;
/** Anonymous functions stay attached to their enclosing function: Go's func1, Python's <lambda>, Rust's {{closure}}. */
const NAMELESS = /^(?:<|\{|func\d|\(anonymous|MoveNext\b)/;
const WORD = /[\w>)\]$]/;

/** Invisible or reordering characters: controls, bidi marks, lone surrogates, line separators. */
const UNSEEN = /[\p{C}\p{Zl}\p{Zp}]/gu;
const codePoint = (sign) => `[U+${sign.codePointAt(0).toString(16).toUpperCase().padStart(4, '0')}]`;

export const NO_NAME = '(no name)';

/** A name for display. Invisible characters are written as code points, and so are the spaces of a blank name. */
export const visible = (name) => name.replace(name.trim() ? UNSEEN : /./gsu, codePoint) || NO_NAME;

/**
 * Find where the parts of a name begin, ignoring brackets and arguments. The separators / and ! and " - " end a path or
 * a library; the separators . and : and # divide names.
 * @returns {{at: number, path: boolean}[]} from left to right, without the first part
 */
function borders(name) {
  const found = [];
  let depth = 0;
  for (let i = 0; i < name.length; i++) {
    const c = name[i];
    if (c === '<' || c === '[' || c === '(') {
      if (c === '(' && !depth && i && WORD.test(name[i - 1])) break; // what follows are arguments
      depth++;
    } else if (c === '>' || c === ']' || c === ')') depth = Math.max(0, depth - 1);
    else if (depth) continue;
    else if (c === ' ') {
      if (name[i + 1] === '(') break; // a source location follows the name
      if (name.startsWith(' - ', i)) found.push({ at: (i += 3), path: true });
    } else if (c === '/' || c === '!') found.push({ at: i + 1, path: true });
    else if (c === '.' || c === ':' || c === '#') {
      if (name[i + 1] === c) i++;
      const next = name.slice(i + 1, i + 12);
      if (/^[\w($]/.test(next) && !/^\d/.test(next) && !NAMELESS.test(next) && !(c === '.' && EXTENSION.test(next)))
        found.push({ at: i + 1, path: false });
    }
  }
  return found.filter(({ at }) => at > 1 && at < name.length);
}

/**
 * Split a name into [package, type or module, function]. The first two may be empty, and the parts concatenate to the
 * name. Lower-case names before a capitalised type are packages.
 */
export function partsOf(name) {
  const all = borders(name);
  if (!all.length) return ['', '', name];
  const own = all.at(-1).at;
  let first = all.findLastIndex(({ path }) => path);
  let owner = first < 0 ? 0 : all[first].at;
  for (first++; first < all.length - 1 && /^[a-z_]/.test(name.slice(owner)); first++) owner = all[first].at;
  return [name.slice(0, owner), name.slice(owner, own), name.slice(own)];
}

/**
 * Shorten a name to `room` characters: its longest suffix that starts at a separator, or else the start of the
 * function.
 */
export function shortenName(name, room) {
  if (name.length <= room) return name;
  const all = borders(name);
  const fits = all.find(({ at }) => name.length - at < room);
  if (fits) return `…${name.slice(fits.at)}`;
  const own = name.slice(all.at(-1)?.at ?? 0);
  return own.length <= room ? own : `${own.slice(0, room - 1)}…`;
}
