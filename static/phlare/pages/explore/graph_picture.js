// Exports the flame graph as a picture. The canvas on the screen cannot be copied: it has only the rows in view, and is
// not redrawn while it is hidden.
import { ROW, draw } from '../../flame/flame_draw.js';
import { rangeText } from '../../lib/time_range.js';

const WIDTH = 1600;
const MARGIN = 10;
const MAX_HEIGHT = 16_000; // browsers limit the size of a canvas

/** The PNG of a graph, with the parameters of its request and the text of its totals as the caption. */
export function pngOf({ parameters, flame, facts }) {
  const { query, profile_type: type, from, until, max_nodes: _, ...others } = parameters;
  const filters = Object.entries(others).filter(([, value]) => String(value ?? ''));
  const choices = [
    ...filters.map((pair) => pair.join('=')),
    ...flame.trail.map(({ label }) => label),
    ...(flame.text ? [`Search ${flame.text}`] : []),
  ];
  return pictureOf(flame, [
    type + query,
    `${rangeText({ from, until })} · ${facts}`,
    choices.join(' · '),
  ]).convertToBlob();
}

/**
 * A canvas with all rows of a graph, in its current zoom, search and colours, below a caption.
 * @param {import('../../flame/flame.js').FlameGraph} flame
 * @param {string[]} caption its lines; long ones are wrapped
 */
function pictureOf(flame, caption) {
  const style = flame.readStyle();
  const width = WIDTH - 2 * MARGIN;
  const height = Math.min(flame.graph.depth * ROW, MAX_HEIGHT);
  const cutRows = flame.graph.depth - height / ROW;
  const pieces = new RegExp(`.{1,${Math.floor(width / style.characterWidth)}}`, 'gsu');
  const lines = [...caption, cutRows ? `The deepest ${cutRows} rows are left out.` : ''].flatMap(
    (line) => line.match(pieces) ?? [],
  );
  const graphTop = 2 * MARGIN + lines.length * ROW;
  const canvas = new OffscreenCanvas(WIDTH, graphTop + height + MARGIN);
  const context = canvas.getContext('2d');
  context.fillStyle = style.panel;
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.fillStyle = getComputedStyle(flame.host).color;
  context.font = style.font;
  context.textBaseline = 'middle';
  lines.forEach((line, index) => context.fillText(line, MARGIN, MARGIN + (index + 0.5) * ROW));
  context.translate(MARGIN, graphTop);
  const { scene } = flame;
  draw(context, { ...scene, width, height, top: scene.rising ? cutRows * ROW : 0, hovered: -1, pointed: -1, style });
  return canvas;
}
