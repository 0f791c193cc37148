// Base class of time charts: canvas, axes and pointer input. Subclasses draw the plot.
import { tickText, timeTicks } from './time_ticks.js';
import { quantity } from '../lib/format.js';

export const LEFT = 64,
  RIGHT = 10,
  TOP = 8,
  BOTTOM = 22; // plot margins in pixels
const DRAG = 4; // pixels; less is a click
const HUES = [215, 32, 150, 280, 95, 350, 185, 55, 250, 120];

/** The colour of the line at an index, for chart and legend. A canvas cannot use CSS variables. */
export const lineColour = (index, lightness = 'var(--line-lightness)') =>
  `hsl(${HUES[index % HUES.length]} ${index >= HUES.length ? 30 : 62}% ${lightness})`;

export class TimeChart {
  from = 0;
  until = 0;
  unit = '';
  /** The pointer's position in pixels, or null while it is outside. */
  x = null;
  /** The position at which the button was pressed, or null while it is up. */
  start = null;
  /** The value axis, which a subclass sets before it paints. */
  axis;

  /**
   * `host` contains the canvas. Subclasses implement `paint()`, and optionally `moved(x, y)` (null when the pointer
   * leaves), `dragged()` (from `start` to `x`), `clicked(x, y)` and `key(event)` (returns true if handled).
   */
  constructor(host) {
    this.host = host;
    this.canvas = host.querySelector('canvas');
    this.context = this.canvas.getContext('2d');
    new ResizeObserver(() => this.queue()).observe(host);
    this.removal = new AbortController(); // the document's listener would keep a removed chart alive
    // Drawn at once, because the page may be about to be printed.
    document.addEventListener('themechange', () => this.draw(), { signal: this.removal.signal });
    const on = (name, listener) => this.canvas.addEventListener(name, listener);
    on('pointerdown', (event) => {
      if (event.button || this.isBlank()) return;
      this.canvas.setPointerCapture(event.pointerId);
      this.start = this.x = event.offsetX;
    });
    on('pointermove', (event) => this.move(event.offsetX, event.offsetY));
    on('pointerleave', () => {
      if (this.start === null) this.move(null);
    });
    on('pointercancel', () => this.drop());
    on('pointerup', (event) => {
      const isDrag = this.isDrag();
      if (this.start === null) return;
      if (isDrag) this.dragged();
      else this.clicked(event.offsetX, event.offsetY);
      this.drop();
    });
    on('keydown', (event) => {
      if (!this.isBlank() && this.key(event)) event.preventDefault();
    });
  }

  /** Set the ARIA attributes of the canvas, which is a slider for keyboards and screen readers. */
  slide(least, most, now, text) {
    Object.assign(this.canvas, { ariaValueMin: least, ariaValueMax: most, ariaValueNow: now, ariaValueText: text });
  }

  /** Whether no time range has been shown yet. */
  isBlank() {
    return this.from === this.until;
  }

  paint() {}

  moved(_x, _y) {}

  dragged() {}

  clicked(_x, _y) {}

  key(_event) {
    return false;
  }

  move(x, y) {
    if (this.isBlank()) return;
    this.x = x;
    this.moved(x, y);
    this.queue();
  }

  drop() {
    this.start = null;
    this.queue();
  }

  isDrag() {
    return this.start !== null && Math.abs(this.x - this.start) >= DRAG;
  }

  px(time) {
    return LEFT + ((time - this.from) / (this.until - this.from)) * this.wide;
  }

  py(value) {
    return TOP + ((this.axis.top - value) / (this.axis.top - this.axis.bottom)) * this.tall;
  }

  /** The timestamp at an x coordinate, in whole milliseconds. */
  time(px) {
    return Math.round(this.from + Math.min(1, Math.max(0, (px - LEFT) / this.wide)) * (this.until - this.from));
  }

  /** Draw in the next animation frame, so that several changes cause one redraw. */
  queue() {
    this.queued ??= requestAnimationFrame(() => {
      this.queued = null;
      this.draw();
    });
  }

  draw() {
    const { canvas, context, host } = this,
      { clientWidth: width, clientHeight: height } = host,
      ratio = devicePixelRatio || 1;
    if (!width || !height || this.isBlank()) return;
    this.wide = width - LEFT - RIGHT;
    this.tall = height - TOP - BOTTOM;
    this.style = getComputedStyle(host);
    canvas.width = width * ratio; // resizing clears the canvas and its context state
    canvas.height = height * ratio;
    context.scale(ratio, ratio);
    context.textBaseline = 'middle';
    this.axes();
    context.beginPath();
    context.rect(LEFT, 0, this.wide, height);
    context.clip();
    this.paint();
  }

  token(name) {
    return this.style.getPropertyValue(name).trim();
  }

  /** Fill a rectangle in a theme colour, with its edges on whole pixels for sharpness. */
  box(token, x, y, width, height, opacity = 1) {
    this.context.globalAlpha = opacity;
    this.context.fillStyle = this.token(token);
    this.context.fillRect(x, y, width, height);
    this.context.globalAlpha = 1;
  }

  write(text, x, y, align, token = '--dim', weight = '') {
    Object.assign(this.context, {
      font: `${weight} 11px system-ui, sans-serif`,
      textAlign: align,
      fillStyle: this.token(token),
    });
    this.context.fillText(text, x, y);
  }

  /**
   * The ticks of the value axis with their positions.
   * @returns {[number, number][]}
   */
  levels() {
    const { step, top, bottom } = this.axis;
    return Array.from({ length: Math.round((top - bottom) / step) + 1 }, (_, at) => bottom + at * step).map((value) => [
      value,
      this.py(value),
    ]);
  }

  axes() {
    for (const [value, y] of this.levels()) {
      this.box('--line', LEFT, Math.round(y), this.wide, 1);
      this.write(quantity(value, this.unit, this.axis?.step), LEFT - 6, y, 'right'); // a logarithmic scale has no step
    }
    this.timeAxis(TOP + this.tall);
  }

  timeAxis(bottom) {
    const { step, ticks } = timeTicks(this.from, this.until, Math.max(2, Math.floor(this.wide / 64)));
    for (const tick of ticks) {
      const x = this.px(tick);
      this.box('--line', Math.round(x), bottom, 1, 4);
      if (x > LEFT + 20 && x < LEFT + this.wide - 16) this.write(tickText(tick, step), x, bottom + 13, 'center');
    }
  }
}
