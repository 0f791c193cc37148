// Frame colours by package, by value or by change. Lightness is constant within a palette, so that dark text is
// readable on every colour (contrast above 4.5).
import { changeOf, degreeOf } from './change.js';

const HUES = [24, 40, 55, 75, 98, 125, 150, 170, 190, 212, 232, 252, 272, 295, 320, 345];
const STEPS = 8; // shades per direction of change, and for values
const DIMMED = HUES.length; // offset of the paler hues, for ancestors of the zoomed frame

/** The package of a frame by each language's conventions: a folder, a file, a module or a namespace. */
export function packageOf(name) {
  // A type, a function, a library's end.
  const before = /^[a-z_][\w$]*(?:\.[a-z_][\w$]*)*(?=\.[A-Z])|^node:[^:]+|^[^!<(]+(?=!)/.exec(name);
  if (before) return before[0];
  const file = /^(.*\/)?([^/]+?\.(?:py|rb|php|jsx?|tsx?))\b/.exec(name);
  if (file) return file[1] || file[2];
  const dot = name.indexOf('.', name.lastIndexOf('/') + 1);
  if (dot > 0) return name.slice(0, dot);
  const colons = name.indexOf('::');
  return colons > 0 ? name.slice(0, colons) : name;
}

function hash(text) {
  let value = 2166136261;
  for (let i = 0; i < text.length; i++) value = Math.imul(value ^ text.charCodeAt(i), 16777619);
  return (value ^ (value >>> 15)) >>> 0;
}

const shades = (count, make) => Array.from({ length: count }, (_, index) => make(index));

/** Each palette by the name of its scheme; entries are CSS colours. */
const PALETTES = {
  package: [...HUES.map((hue) => `oklch(0.78 0.11 ${hue})`), ...HUES.map((hue) => `oklch(0.72 0.035 ${hue})`)],
  value: shades(STEPS + 1, (step) => `oklch(${0.9 - 0.025 * step} ${0.05 + 0.014 * step} ${100 - 8 * step})`),
  blueOrange: changes(250, 60),
  greenRed: changes(150, 25),
};

/** A diverging palette from the hue `less` through grey to `more`. The last two entries are for gone and new frames. */
function changes(less, more) {
  const side = (hue) => (step) => `oklch(0.78 ${0.02 + 0.0135 * step} ${hue})`;
  const [down, up] = [shades(STEPS + 1, side(less)), shades(STEPS + 1, side(more))];
  return [...down.slice(1).reverse(), 'oklch(0.78 0 0)', ...up.slice(1), down[STEPS], up[STEPS]];
}

const NO_CHANGE = STEPS;
const GONE = 2 * STEPS + 1;
const NEW = 2 * STEPS + 2;

/**
 * @param {import('./flame_data.js').Graph} graph
 * @param {Partial<import('./flame.js').Options> & {totals?: number[]}} [options] `totals` are those of the sides of a
 *   comparison, the denominators of shares
 * @returns {{palette: string[], of: (node: number, dimmed: boolean) => number}} `of` returns the index in the palette
 */
export function colouring(graph, { scheme = 'package', change = 'blueOrange', mode = 'share', totals } = {}) {
  if (scheme === 'change' && graph.sides) {
    const { left, right } = graph.sides,
      wholes = totals ?? [left[0], right[0]];
    const of = (node) => {
      if (!left[node]) return NEW;
      if (!right[node]) return GONE;
      return (
        NO_CHANGE + Math.round(STEPS * degreeOf(changeOf(left[node], right[node], wholes[0], wholes[1], mode).ratio))
      );
    };
    return { palette: PALETTES[change], of };
  }
  if (scheme === 'value') {
    const whole = graph.total[0] || 1;
    return { palette: PALETTES.value, of: (node) => Math.round(STEPS * Math.sqrt(graph.total[node] / whole)) };
  }
  const byName = Uint8Array.from(graph.names, (name) => packageIndex(name));
  return { palette: PALETTES.package, of: (node, dimmed) => byName[graph.name[node]] + (dimmed ? DIMMED : 0) };
}

const packageIndex = (name) => hash(packageOf(name)) % HUES.length;

/** The colour of a function in a list, which matches its package colour in the graph. */
export const swatchOf = (name) => PALETTES.package[packageIndex(name)];

/** The scale of changes from less to more, for a legend. */
export const changeScale = (change = 'blueOrange') => PALETTES[change].slice(0, 2 * STEPS + 1);
