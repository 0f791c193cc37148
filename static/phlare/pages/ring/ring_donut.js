// The two rings: token arcs outside, each ingester's share of its zone inside. Colour means state.
import { bands, circleOf, ownerAt, runs, tokenAt, turnOf } from './ring_geometry.js';
import { percent } from '../../lib/format.js';

const OUTER = 0.96; // radii as fractions of half the width
const OUTER_WIDTH = 0.27;
const INNER = 0.65;
const INNER_WIDTH = 0.17; // of all zones together
const GAP = 0.002; // between two ingesters' shares, as a fraction of the circle
const FADED = 0.16;
const STATE_COLOURS = {
  ACTIVE: '--ok',
  JOINING: '--info',
  PENDING: '--dim',
  LEAVING: '--warn',
  UNHEALTHY: '--bad',
  ABSENT: '--bad',
}; // as in theme.css
const SHADES = [1, 0.45, 0.7];

const shades = new Map(); // id -> opacity

/**
 * The opacity of an ingester's state colour. It separates adjacent arcs in the same state, and is stable while other
 * ingesters join and leave. Unhealthy ingesters are always opaque.
 */
export function shadeOf({ id, shown_state: state }) {
  if (!shades.has(id)) shades.set(id, SHADES[shades.size % SHADES.length]);
  return STATE_COLOURS[state] === '--bad' ? 1 : shades.get(id);
}

/**
 * Draws a ring on a canvas. `onpoint(text)` is called with a description of what is under the pointer, or an empty
 * text.
 */
export class Donut {
  key = '';
  ring = null;
  highlighted = null;

  constructor(canvas, onpoint) {
    this.canvas = canvas;
    this.circle = circleOf([]);
    new ResizeObserver(() => this.paint()).observe(canvas);
    canvas.addEventListener('pointermove', (event) => onpoint(this.describe(event)));
    canvas.addEventListener('pointerleave', () => onpoint(''));
    document.addEventListener('themechange', () => this.paint());
  }

  /** Set the tokens of a revision: one list per instance, in the order of the ring response. */
  setTokens(lists) {
    this.circle = circleOf(lists);
    this.key = '';
  }

  /**
   * Draw a ring if it looks different from the last one. `highlighted`: the set of ids to show while the others fade;
   * null = all.
   */
  show(ring, highlighted = null) {
    const key = JSON.stringify([
      ring.instances.map((instance) => [instance.id, instance.zone, instance.ownership, instance.shown_state]),
      highlighted && [...highlighted],
    ]);
    if (key === this.key) return;
    this.key = key;
    this.ring = ring;
    this.highlighted = highlighted;
    this.paint();
  }

  paint() {
    const { canvas, ring, circle, highlighted } = this;
    if (!ring || !canvas.clientWidth) return;
    const size = Math.round(canvas.clientWidth * devicePixelRatio);
    Object.assign(canvas, { width: size, height: size }); // resizing clears the canvas
    const half = size / 2;
    const context = canvas.getContext('2d');
    /** Draw an arc; `from` and `to` are fractions of the circle, clockwise from the top. */
    const arc = (radius, width, from, to, strokeStyle, globalAlpha) => {
      context.beginPath();
      context.arc(half, half, radius * half, (from - 0.25) * 2 * Math.PI, (to - 0.25) * 2 * Math.PI);
      Object.assign(context, { lineWidth: width * half, strokeStyle, globalAlpha });
      context.stroke();
    };
    const style = getComputedStyle(canvas);
    const opacityOf = (instance) => (!highlighted ? shadeOf(instance) : highlighted.has(instance.id) ? 1 : FADED);
    const arcOf = (instance, radius, width, from, to) =>
      arc(
        radius,
        width,
        from,
        to,
        style.getPropertyValue(STATE_COLOURS[instance.shown_state] ?? '--dim'),
        opacityOf(instance),
      );
    const middle = OUTER - OUTER_WIDTH / 2;
    if (!circle.tokens.length) arc(middle, OUTER_WIDTH, 0, 1, style.getPropertyValue('--raised'), 1); // an empty ring
    const steps = Math.max(360, Math.round(2 * Math.PI * OUTER * half));
    for (const [owner, start, end] of runs(bands(circle, steps))) {
      const instance = ring.instances[owner];
      if (instance) arcOf(instance, middle, OUTER_WIDTH, start / steps, end / steps);
    }
    const width = INNER_WIDTH / ring.zones.length;
    ring.zones.forEach((zone, number) => {
      let from = 0;
      for (const instance of ring.instances) {
        if (instance.zone !== zone || !instance.ownership) continue;
        const gap = Math.min(GAP, instance.ownership / 4);
        arcOf(
          instance,
          INNER - (number + 0.5) * width,
          Math.max(1 / half, width - (2 * devicePixelRatio) / half),
          from + gap,
          from + instance.ownership - gap,
        );
        from += instance.ownership;
      }
    });
  }

  /** A description of what is under the pointer. */
  describe(event) {
    if (!this.ring) return '';
    const half = this.canvas.clientWidth / 2;
    const [x, y] = [event.offsetX - half, event.offsetY - half];
    const radius = Math.hypot(x, y) / half;
    const { instances, zones } = this.ring;
    if (radius <= OUTER && radius >= OUTER - OUTER_WIDTH && this.circle.tokens.length) {
      const token = tokenAt(x, y);
      return `Token ${token} belongs to ${instances[ownerAt(this.circle, token)]?.id ?? 'no ingester'}.`;
    }
    if (radius > INNER || radius < INNER - INNER_WIDTH || !zones.length) return '';
    const zone = zones[Math.min(zones.length - 1, Math.floor(((INNER - radius) / INNER_WIDTH) * zones.length))];
    let left = turnOf(tokenAt(x, y));
    const instance = instances.find((candidate) => candidate.zone === zone && (left -= candidate.ownership) < 0);
    return instance ? `${instance.id} owns ${percent(instance.ownership)}${zone ? ` of ${zone}` : ''}.` : '';
  }
}

/** A description of the ring for screen readers. */
export function describeRing(ring, healthyCount) {
  const shares = ring.instances.map(
    (instance) =>
      `${instance.id} ${percent(instance.ownership)}${instance.zone ? ` of ${instance.zone}` : ''}${instance.healthy ? '' : ', unhealthy'}`,
  );
  return `${healthyCount} of ${ring.instances.length} ingesters are healthy. Ownership: ${shares.join('; ') || 'none'}.`;
}
