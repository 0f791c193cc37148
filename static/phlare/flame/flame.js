// The flame graph component: data, zoom, search and selection. See flame_draw.js for drawing, flame_input.js for
// pointer and keyboard, and flame_transforms.js for transforms.
import { colouring } from './flame_colours.js';
import { decode, depthOf, follow, functions, pathOf, search } from './flame_data.js';
import { ROW, draw, nodeAt, rowTop, runAt } from './flame_draw.js';
import { listen } from './flame_input.js';
import { openFrameMenu } from './flame_menu.js';
import { Tooltip } from './flame_tooltip.js';
import { cutTo, appendStep, partOf, currentView, trailOf, toggleInversion, zoomedOn } from './flame_trail.js';
import { labelOf } from './flame_transforms.js';
import { visible } from './frame_name.js';
import { valuesOf, valuesText } from './frame_values.js';
import { copyText } from '../lib/clipboard.js';
import { element } from '../lib/dom.js';
import { formatCount, quantity } from '../lib/format.js';

const ANIMATION_MS = 160;
const MIN_HEIGHT = 120;
const NARROWEST_VIEW = 1e-9; // fraction of the total; below it, positions lose precision
const FONT = '12px ui-monospace, "DejaVu Sans Mono", monospace';

/**
 * The frame under the pointer. `total` is its width; `frames` is above 1 for a run of frames that are too narrow to
 * draw.
 * @typedef {{node: number, name: string, path: string[], total: number, values: import('./frame_values.js').Value[],
 *   frames: number}} Frame
 */

/**
 * @typedef {object} Options
 * @property {'flame' | 'icicle'} view 'flame' has the root at the bottom
 * @property {'package' | 'value' | 'change'} scheme what a frame's colour means
 * @property {'blueOrange' | 'greenRed'} change the colours of a comparison
 * @property {import('./change.js').Mode} mode
 */

export class FlameGraph {
  unit = '';
  title = '';
  /** @type {?Uint8Array} by name, whether it matches the search; null without a search */
  matched = null;
  found = null;
  /** The node below the pointer or the keyboard cursor, or -1. */
  pointed = -1;
  /** @type {?import('./flame_draw.js').Run} the merged narrow frames below the pointer */
  run = null;
  /** The index of the name whose frames are marked, or -1. */
  hovered = -1;
  /** @type {import('./flame_draw.js').Run[]} */
  runs = [];
  /** @type {Options} */
  options = { view: 'icicle', scheme: 'package', change: 'blueOrange', mode: 'share' };

  /**
   * @param {HTMLElement} host the scrolling container
   * @param {object} callbacks
   * @param {(frame: ?Frame) => void} [callbacks.onframe] the hovered frame changed
   * @param {(action: string, frame: ?Frame) => void} [callbacks.onmenu] actions that the page handles: 'sandwich',
   *   'search', 'diff', 'link', 'copied', 'not copied', 'help'
   * @param {(frame: Frame, graph: FlameGraph) => void} [callbacks.onselect] the frame of a function was clicked, and is
   *   now zoomed
   * @param {(graph: FlameGraph) => void} [callbacks.onchange] zoom, transforms or the data changed
   * @param {typeof functions} [callbacks.functionsOf] self and total by function, if the page has more exact values
   *   than the graph
   */
  constructor(
    host,
    { onframe = () => {}, onmenu = () => {}, onselect = () => {}, onchange = () => {}, functionsOf = functions } = {},
  ) {
    this.host = host;
    this.onframe = onframe;
    this.onmenu = onmenu;
    this.onselect = onselect;
    this.onchange = onchange;
    this.functionsOf = functionsOf;
    this.build();
    listen(this);
    new ResizeObserver(() => this.resize()).observe(host);
    document.addEventListener('themechange', () => this.restyle());
    this.show({ names: ['total'], levels: [[0, 0, 0, 0]] });
  }

  build() {
    this.canvas = element('canvas', { class: 'flame-canvas', 'aria-hidden': true });
    this.spacer = element('div', { class: 'flame-spacer' });
    this.live = element('p', { class: 'flame-live', 'aria-live': 'polite' });
    this.context = this.canvas.getContext('2d', { alpha: false });
    this.tooltip = new Tooltip();
    this.host.classList.add('flame-graph');
    this.host.tabIndex = 0;
    Object.assign(this.host, { role: 'application', ariaRoleDescription: 'flame graph' });
    this.host.replaceChildren(this.canvas, this.spacer, this.live, this.tooltip.element);
  }

  /**
   * Show a server response or an already decoded graph.
   * @param {any} graph a response of the API, or the result of decoding one
   * @param {object} [options]
   * @param {string} [options.unit]
   * @param {string} [options.title] for screen readers
   * @param {import('./flame_transforms.js').Transform[]} [options.transforms] initial steps, as returned by
   *   `transforms`: for a link, or the same view of newer data
   * @param {number} [options.whole] the denominator of shares, if it is larger than the graph's total
   * @param {number[]} [options.totals] the same for each side of a comparison
   */
  show(graph, { unit = '', title = 'Flame graph', transforms = [], whole, totals } = {}) {
    const base = graph.offsets ? graph : decode(graph);
    this.unit = unit;
    this.title = title;
    this.whole = whole ?? base.total[0];
    this.totals = totals ?? (base.sides && [base.sides.left[0], base.sides.right[0]]);
    this.follow(transforms.reduce(appendStep, trailOf(base)));
    if (this.options.view === 'flame') this.host.scrollTop = this.host.scrollHeight;
  }

  /** Apply a transform; see flame_transforms.js for the kinds. */
  apply(transform) {
    this.follow(transform.kind === 'invert' ? toggleInversion(this.steps) : appendStep(this.steps, transform));
  }

  /** Undo the last step; returns whether there was one. */
  undo() {
    return this.back(this.steps.steps.length - 1);
  }

  /** Undo all steps except the first `length`. */
  back(length) {
    if (length < 0 || length >= this.steps.steps.length) return false;
    this.follow(cutTo(this.steps, length));
    return true;
  }

  /** The steps so far as [{label, transform}], for a breadcrumb; `back(n)` returns to the state after step n. */
  get trail() {
    return this.steps.steps.map(({ transform }) => ({ label: labelOf(transform), transform }));
  }

  /** The steps as plain values. */
  get transforms() {
    return this.steps.steps.map(({ transform }) => transform);
  }

  /** The path from below the root to the zoomed frame; empty if not zoomed. */
  get zoomed() {
    return currentView(this.steps).zoomed;
  }

  /**
   * The zoomed subtree as a separate graph.
   * @returns {import('./flame_trail.js').Shown}
   */
  get part() {
    return (this.alone ??= partOf(this.steps));
  }

  get view() {
    return this.options.view;
  }

  set view(view) {
    this.set({ view });
  }

  /**
   * @param {Partial<Options>} options
   */
  set(options) {
    const turned = options.view && options.view !== this.options.view;
    Object.assign(this.options, options);
    this.recolour();
    if (turned) this.host.scrollTop = this.view === 'flame' ? this.host.scrollHeight : 0;
    this.queue();
  }

  follow(steps) {
    const before = this.graph;
    this.steps = steps;
    this.graph = currentView(steps).drawn;
    this.alone = null;
    this.functions = null;
    this.zoomedNode = follow(this.graph, this.zoomed);
    const { x, total } = this.graph;
    const range = [x[this.zoomedNode], x[this.zoomedNode] + (total[this.zoomedNode] || 1)];
    if (before === this.graph) this.animate(...range);
    else this.replace(range);
    this.host.ariaLabel = `${this.title}, ${this.extent()}. Use the arrow keys to move between frames, Enter to zoom, Escape to go back.`;
    this.onchange(this);
  }

  /** A description of the visible part. */
  extent() {
    const zoomed = this.zoomed.at(-1) ?? currentView(this.steps).within;
    if (zoomed) return `zoomed to ${visible(zoomed)}`;
    const { count, total } = this.graph;
    return total[0] ? `${quantity(total[0], this.unit)} in ${formatCount(count - 1, 'frame')}` : 'empty';
  }

  /**
   * @param {number[]} range
   */
  replace([from, until]) {
    cancelAnimationFrame(this.animation);
    this.from = from;
    this.until = until;
    this.runs = [];
    this.point(-1);
    this.hovered = -1;
    if (this.text) this.search(this.text);
    this.recolour();
    this.host.style.height = `${Math.max(MIN_HEIGHT, this.graph.depth * ROW + 4)}px`;
    this.resize();
  }

  recolour() {
    this.colours = colouring(this.graph, {
      ...this.options,
      totals: this.totals,
      scheme: this.graph.sides ? 'change' : this.options.scheme,
    });
  }

  /** Redraw in the current theme, synchronously, since the page may be about to be printed. */
  restyle() {
    this.style = null;
    this.draw();
  }

  resize() {
    const ratio = devicePixelRatio || 1;
    this.width = this.host.clientWidth;
    this.height = this.host.clientHeight;
    if (!this.width || !this.height) return;
    this.canvas.width = Math.round(this.width * ratio);
    this.canvas.height = Math.round(this.height * ratio);
    this.canvas.style.width = `${this.width}px`;
    this.canvas.style.height = `${this.height}px`;
    this.spacer.style.height = `${Math.max(this.height, this.graph.depth * ROW)}px`;
    this.spacer.style.marginTop = `${-this.height}px`;
    this.context.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.draw();
  }

  queue() {
    this.queued ||= requestAnimationFrame(() => {
      this.queued = 0;
      this.draw();
    });
  }

  readStyle() {
    const style = getComputedStyle(this.host);
    const token = (name) => style.getPropertyValue(name).trim();
    this.context.font = FONT;
    return {
      panel: token('--panel'),
      muted: token('--flame-muted'),
      text: token('--flame-text'),
      dim: token('--flame-dim'),
      accent: token('--flame-outline'),
      font: FONT,
      characterWidth: this.context.measureText('M').width,
    };
  }

  /** The Scene for flame_draw.js. */
  get scene() {
    const rising = this.view === 'flame';
    const spare = rising ? Math.max(0, this.height - this.graph.depth * ROW) : 0; // align a short graph with the bottom
    return {
      graph: this.graph,
      width: this.width,
      height: this.height,
      from: this.from,
      until: this.until,
      top: this.host.scrollTop - spare,
      rising,
      dimmedAbove: depthOf(this.graph, this.zoomedNode),
      matched: this.matched,
      hovered: this.hovered,
      pointed: this.pointed,
      colouring: this.colours,
      style: this.style,
    };
  }

  draw() {
    if (!this.width || !this.height) return;
    this.style ??= this.readStyle();
    this.runs = draw(this.context, this.scene);
  }

  /** Zoom on a node or a path of names. */
  zoom(target) {
    this.follow(zoomedOn(this.steps, Array.isArray(target) ? target : pathOf(this.graph, target)));
  }

  animate(from, until) {
    cancelAnimationFrame(this.animation);
    const start = { from: this.from, until: this.until, at: performance.now() };
    const duration = matchMedia('(prefers-reduced-motion: reduce)').matches ? 0 : ANIMATION_MS;
    const step = () => {
      const part = duration ? Math.min(1, (performance.now() - start.at) / duration) : 1;
      const eased = 1 - (1 - part) ** 3;
      this.from = part < 1 ? start.from + (from - start.from) * eased : from;
      this.until = part < 1 ? start.until + (until - start.until) * eased : until;
      this.draw();
      if (part < 1) this.animation = requestAnimationFrame(step);
    };
    step();
  }

  /** Pan or zoom to a range of values, clamped to the total, without adding a step. */
  showRange(from, until) {
    cancelAnimationFrame(this.animation);
    const whole = this.graph.total[0] || 1;
    const width = Math.min(whole, Math.max(whole * NARROWEST_VIEW, until - from));
    this.from = Math.max(0, Math.min(whole - width, from));
    this.until = this.from + width;
    this.queue();
  }

  /** Scale the view around a point of it, in pixels. */
  scale(x, factor) {
    const at = this.from + (x * (this.until - this.from)) / this.width;
    this.showRange(at - (at - this.from) * factor, at + (this.until - at) * factor);
  }

  /**
   * Grey out frames that do not match. An empty string clears the search.
   * @returns {?{functions: number, share: number, sides: ?[number, number]}}
   */
  search(text) {
    this.text = text;
    this.found = text ? search(this.graph, text, this.whole) : null;
    this.matched = this.found && this.found.matched;
    this.queue();
    return this.found;
  }

  /** Move to the next matching frame in row order (-1: the previous one), and return that frame. */
  nextMatch(step = 1) {
    if (!this.matched) return null;
    const { count, name } = this.graph;
    for (let seen = 0, node = Math.max(0, this.pointed); seen < count; seen++) {
      node = (node + step + count) % count;
      if (!node || !this.matched[name[node]]) continue;
      this.point(node, true);
      this.reveal(node);
      return this.frame(node);
    }
    return null;
  }

  /** Highlight all frames of a function, as when it is hovered in a table; null clears the highlight. */
  hover(name) {
    this.hovered = name === null ? -1 : this.graph.names.indexOf(name);
    this.queue();
  }

  /** Point at a node, or -1 for none. `aloud` announces it to screen readers, for keyboard navigation. */
  point(node, aloud = false, run = null) {
    if (node === this.pointed && run?.first === this.run?.first) return;
    this.pointed = node;
    this.run = run;
    this.hovered = node > 0 && !run ? this.graph.name[node] : -1;
    const frame = this.frame(node);
    if (aloud && frame) this.live.textContent = this.sentence(frame);
    this.onframe(frame);
    this.queue();
  }

  /** @returns {?Frame} */
  frame(node, run = node === this.pointed ? this.run : null) {
    if (node < 0) return null;
    const { graph } = this;
    const end = run ? run.end - 1 : node;
    return {
      node,
      name: graph.names[graph.name[node]],
      path: pathOf(graph, node),
      values: valuesOf(graph, node, (name) => this.functionOf(name)),
      total: run ? graph.x[end] + graph.total[end] - graph.x[node] : graph.total[node],
      frames: run ? run.end - run.first : 1,
    };
  }

  /** Self and total of a function over all its calls in the zoomed subtree. */
  functionOf(name) {
    this.functions ??= new Map(this.functionsOf(this.part.profile).map((row) => [row.name, row]));
    return this.functions.get(name);
  }

  sentence(frame) {
    return `${visible(frame.name)}: ${this.valuesText(frame)}`;
  }

  valuesText({ values }) {
    return valuesText(values, { ...this, mode: this.options.mode });
  }

  /** Open the menu of a frame at a point of the window. */
  openMenu(node, x, y) {
    this.point(node);
    const frame = this.frame(node);
    openFrameMenu(frame, this.valuesText(frame), [x, y], (action) => this.act(action, frame), {
      compared: Boolean(this.graph.sides),
    });
  }

  /** Lower edge of a frame's row in pixels of the view. */
  rowBottom(node) {
    return rowTop(this.scene, depthOf(this.graph, node)) + ROW;
  }

  at(x, y) {
    return nodeAt(this.scene, x, y);
  }

  runAt(x, y) {
    return runAt(this.scene, this.runs, x, y);
  }

  /** Scroll to a frame that was selected by keyboard, and reset the zoom if the frame is outside it. */
  reveal(node) {
    const y = rowTop(this.scene, depthOf(this.graph, node));
    if (y < 0) this.host.scrollTop += y;
    if (y + ROW > this.height) this.host.scrollTop += y + ROW - this.height;
    const { x, total, parent } = this.graph;
    if (x[node] + total[node] <= this.from || x[node] >= this.until) this.zoom(Math.max(0, parent[node]));
  }

  /** Run a menu or keyboard action on a frame. */
  act(action, frame) {
    const { name, path, node } = frame ?? {};
    const own = {
      zoom: () => this.zoom(node),
      reset: () => this.zoom(0),
      back: () => this.undo(),
      collapse: () => this.apply({ kind: 'collapse' }),
      invert: () => this.apply({ kind: 'invert' }),
      focus: () => this.apply({ kind: 'focus', name }),
      subtree: () => this.apply({ kind: 'subtree', path }),
      hide: () => this.apply({ kind: 'hide', name }),
      merge: () => this.apply({ kind: 'merge', name }),
      copy: () => this.copy(name),
      copyStack: () => this.copy(path.join('\n')),
    };
    if (own[action]) own[action]();
    else this.onmenu(action, frame);
  }

  async copy(text) {
    this.onmenu((await copyText(text)) ? 'copied' : 'not copied', null);
  }
}
