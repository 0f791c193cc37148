// The comparison of two queries or two files: one graph with both, two graphs side by side, a table of changes, or one function
// between its callers and callees.
// Static parts are in templates/ingest/diff_view.html; diff.css shows and hides them by view and mode.
import { changeOf, sideText } from './change.js';
import { ChangeTable } from './change_table.js';
import { byShares, sideOf } from './diff_data.js';
import { FlameGraph } from './flame.js';
import { changeScale } from './flame_colours.js';
import { functions, literally, search } from './flame_data.js';
import { counted, percent, quantity } from './format.js';
import { element } from './page.js';
import { Sandwich, functionIn, written } from './sandwich.js';

/** What a view can be set to; pages keep these in their address. */
export const VIEW_DEFAULTS = { view: 'both', mode: 'share', palette: 'blueOrange', q: '', only: 'all', runtimes: '', fn: '' };

/** Options with the default in place of what is no choice: an address may say anything. @param choices names to values there are */
export function chosen(options, choices) {
  const taken = Object.entries(choices).map(([name, values]) => [name, values.includes(options[name]) ? options[name] : VIEW_DEFAULTS[name]]);
  return { ...options, ...Object.fromEntries(taken) };
}

/** The key "/" leads to the search field that is in view. */
export function searchBySlash() {
  addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.target.closest('input, select, textarea')) return;
    event.preventDefault();
    [...document.querySelectorAll('[data-search]')].find((field) => field.checkVisibility())?.focus();
  });
}

export class DiffView {
  /**
   * @param host has what templates/ingest/diff_view.html says
   * @param callbacks `onset(changes)`: some of VIEW_DEFAULTS were changed here; `onneed()`: the table is looked at and has no rows;
   *   `onlink(q)`: a link to what this search finds is wanted; `onfunction(name)`: its sandwich is shown
   */
  constructor(host, { onset, onneed = () => {}, onlink = () => {}, onfunction = () => {} }) {
    Object.assign(this, { host, onset, onneed, onlink, onfunction, options: { ...VIEW_DEFAULTS }, shown: null, rows: null, graphs: {} });
    const part = (selector) => host.querySelector(selector);
    this.controls = [...host.querySelectorAll('[name]')];
    this.choices = {};
    for (const one of host.querySelectorAll('button[name], option')) (this.choices[one.name ?? one.parentElement.name] ??= []).push(one.value);
    this.search = part('[name="q"]');
    this.found = part('output');
    this.back = part('.back');
    this.trail = part('.trail');
    this.scale = part('.scale');
    this.figures = [...host.querySelectorAll('figure')];
    this.table = new ChangeTable(part('.diff-table'), (name) => this.open(name));
    this.back.addEventListener('click', () => this.each((graph) => graph.undo()));
    for (const control of this.controls) control.addEventListener(control.type === 'button' ? 'click' : 'input', () => this.change({ [control.name]: control.type !== 'checkbox' ? control.value : control.checked ? '' : 'shown' }));
    this.set({});
  }

  /** Change options from here, and notify the page. */
  change(changes) {
    this.set(changes);
    this.onset(changes);
  }

  /**
   * Show a graph of two sides.
   * @param shown `graph`, decoded; `unit`, and `rows`: the functions of both, or null when they come later
   */
  show({ graph, unit, rows = null, count = rows?.length ?? 0 }) {
    this.shown = { graph, unit, totals: [graph.sides.left[0], graph.sides.right[0]] };
    this.drawn = ''; // the mode in which both are on one graph
    this.between = null; // graph, function and mode of the sandwich
    this.paired = false;
    this.fill(rows, count);
  }

  /** Give the table its rows; null while there are none. */
  fill(rows, count) {
    this.rows = rows;
    this.table.set({ rows: rows ?? [], unit: this.shown.unit, totals: this.shown.totals, count });
    this.draw();
  }

  /** Tell apart what may be chance; null while that is not known. @param {?object} judgement of diff_cause.js */
  judge(judgement) { this.table.set({ judgement }); }

  set(changes) {
    this.options = chosen({ ...this.options, ...changes }, this.choices);
    const { view, mode, palette } = this.options;
    Object.assign(this.host.dataset, { view, mode });
    for (const control of this.controls) {
      const value = this.options[control.name];
      if (control.type === 'button') control.ariaPressed = control.value === value;
      else if (control.type === 'checkbox') control.checked = !value;
      else if (control.value !== value) control.value = value;
    }
    this.scale.replaceChildren(...changeScale(palette).map((colour) => element('span', { style: `background: ${colour}` })));
    this.table.set(this.options);
    this.draw();
  }

  /** Draw what is in view and not drawn yet, and mark what is searched for. */
  draw() {
    if (!this.shown) return;
    const { view, mode, palette } = this.options;
    if ((view === 'both' || view === 'table') && !this.rows) this.onneed();
    if (view === 'overlay' || view === 'both') {
      this.graphs.overlay ??= this.graphIn(this.host.querySelector('.diff-overlay'));
      if (this.drawn !== mode) this.drawOverlay(mode);
      this.graphs.overlay.set({ change: palette, mode });
    }
    if (view === 'side' && !this.paired) this.drawPair();
    if (view === 'sandwich') this.drawSandwich(mode, palette);
    this.mark();
  }

  /** Both sides on one graph, as wide as is compared. */
  overlaid(mode) {
    const { shown } = this;
    if (mode !== 'share') return shown.graph;
    return shown.byShares ??= byShares(shown.graph);
  }

  /** Both on one graph; what was zoomed on stays so when only the mode changed. */
  drawOverlay(mode) {
    const { overlay } = this.graphs;
    const transforms = this.drawn ? overlay.transforms : [];
    this.drawn = mode;
    overlay.show(this.overlaid(mode), { unit: this.shown.unit, title: 'Flame graph of A and B', transforms });
  }

  /** A function between its callers and callees on both sides: the one that is chosen, else that whose self value changed most. */
  drawSandwich(mode, palette) {
    const { unit, totals } = this.shown, graph = this.overlaid(mode);
    if (!this.sandwich) {
      this.sandwich = new Sandwich(this.host.querySelector('.diff-sandwich'), { onmenu: (action, frame) => this.act(action, frame), onchange: () => this.tellTrail() });
      Object.assign(this.graphs, { callers: this.sandwich.callers, callees: this.sandwich.callees });
    }
    const name = this.options.fn ? functionIn(graph, this.options.fn) : mostChanged(graph, totals, mode);
    const { between } = this;
    if (between?.graph !== graph || between.name !== name) {
      this.between = { graph, name };
      this.sandwich.show(graph, name, { unit, totals, mode });
      this.onfunction(name);
    }
    this.sandwich.set({ change: palette, mode });
  }

  drawPair() {
    const { unit, totals, graph } = this.shown;
    this.paired = true;
    this.figures.forEach((figure, side) => {
      this.graphs[side] ??= this.graphIn(figure.lastChild);
      figure.querySelector('.dim').textContent = quantity(totals[side], unit);
      this.graphs[side].show(sideOf(graph, side), { unit, title: `Flame graph of ${'AB'[side]}` });
    });
  }

  graphIn(host) {
    const graph = new FlameGraph(host, {
      onframe: (frame) => this.each((other) => { if (other !== graph) other.hover(frame && frame.node > 0 && frame.frames === 1 ? frame.name : null); }),
      onmenu: (action, frame) => this.act(action, frame),
      onchange: () => this.tellTrail(),
    });
    return graph;
  }

  /** Show a function between its callers and callees. */
  open(name) {
    this.change({ view: 'sandwich', fn: written(name) });
    this.sandwich.callees.host.focus({ preventScroll: true }); // what had it is out of view
    this.host.scrollIntoView();
  }

  act(action, frame) {
    if (action === 'search') this.change({ q: literally(frame.name) });
    if (action === 'sandwich') this.open(frame.name);
    if (action === 'link') this.onlink(literally(frame.name));
  }

  /** The graphs in view. */
  each(act) {
    const inView = { both: ['overlay'], overlay: ['overlay'], side: [0, 1], sandwich: ['callers', 'callees'], table: [] }[this.options.view];
    return inView.map((name) => this.graphs[name]).filter(Boolean).map(act);
  }

  tellTrail() {
    const steps = this.each((graph) => graph.trail.map(({ label }) => label)).flat();
    this.trail.textContent = steps.join(' › ');
    this.back.disabled = !steps.length;
  }

  mark() {
    const { q, view, mode } = this.options;
    const found = this.each((graph) => graph.search(q));
    if (!q) this.found.textContent = '';
    else if (view === 'side') this.found.textContent = found.map(({ functions: count, share }, at) => `${'AB'[at]} ${counted(count, 'function')}, ${percent(share)}`).join(' · ');
    else this.found.textContent = this.foundText(found.length === 1 ? found[0] : search(this.overlaid(mode), q));
    this.tellTrail();
  }

  /** What a search found, with the values of both sides as they are compared. */
  foundText({ functions: count, sides }) {
    const { totals, unit } = this.shown;
    return `${counted(count, 'function')}, ${sides.map((value, side) => `${'AB'[side]} ${sideText(value, totals[side], this.options.mode, unit)}`).join(', ')}`;
  }
}

/** The function whose self value changed most; empty where there is none. */
function mostChanged(graph, totals, mode) {
  const size = ({ leftSelf, rightSelf }) => Math.abs(changeOf(leftSelf, rightSelf, ...totals, mode).change);
  return functions(graph).reduce((most, row) => (!most || size(row) > size(most) ? row : most), null)?.name ?? '';
}
