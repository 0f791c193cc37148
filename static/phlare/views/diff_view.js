// The comparison of two queries or two files: one graph with both, two graphs side by side, or a table of changes.
// Static parts are in templates/ingest/diff_view.html; diff.css shows and hides them by view and mode.
import { ChangeTable } from './change_table.js';
import { changeOf, sideText } from '../flame/change.js';
import { byShares, sideOf } from '../flame/diff_data.js';
import { FlameGraph } from '../flame/flame.js';
import { changeScale } from '../flame/flame_colours.js';
import { functions, literally, search } from '../flame/flame_data.js';
import { element } from '../lib/dom.js';
import { formatCount, percent, quantity } from '../lib/format.js';

/** The view options and their defaults; pages store them in the URL. */
export const VIEW_DEFAULTS = {
  view: 'both',
  mode: 'share',
  palette: 'blueOrange',
  q: '',
  only: 'all',
  runtimes: '',
  fn: '',
};

/**
 * Replace invalid options with their defaults, since a URL may contain anything.
 * @param choices the valid values by option name
 */
export function validOptions(options, choices) {
  const taken = Object.entries(choices).map(([name, values]) => [
    name,
    values.includes(options[name]) ? options[name] : VIEW_DEFAULTS[name],
  ]);
  return { ...options, ...Object.fromEntries(taken) };
}

/** The key "/" focuses the visible search field. */
export function searchBySlash() {
  addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.target.closest('input, select, textarea')) return;
    event.preventDefault();
    [...document.querySelectorAll('[data-search]')].find((field) => field.checkVisibility())?.focus();
  });
}

export class DiffView {
  shown = null;
  rows = null;
  graphs = {};
  choices = {};

  /**
   * @param host contains the markup of templates/ingest/diff_view.html
   * @param {import('./function_panel.js').FunctionPanel} panel
   * @param callbacks `onset(changes)`: the user changed some of VIEW_DEFAULTS; `onneed()`: the table is visible and
   *   needs rows; `onlink(q)`: the user requested a link to this search
   */
  constructor(host, panel, { onset, onneed = () => {}, onlink = (_search) => {} }) {
    this.host = host;
    this.panel = panel;
    this.onset = onset;
    this.onneed = onneed;
    this.onlink = onlink;
    /** @type {any} has the keys of VIEW_DEFAULTS */
    this.options = { ...VIEW_DEFAULTS };
    const part = (selector) => host.querySelector(selector);
    this.controls = [...host.querySelectorAll('[name]')];
    for (const choice of host.querySelectorAll('button[name], option'))
      (this.choices[choice.name ?? choice.parentElement.name] ??= []).push(choice.value);
    this.search = part('[name="q"]');
    this.found = part('output');
    this.back = part('.back');
    this.trail = part('.trail');
    this.scale = part('.scale');
    this.figures = [...host.querySelectorAll('figure')];
    this.table = new ChangeTable(part('.diff-table'), (name) => panel.open(name));
    this.back.addEventListener('click', () => this.each((graph) => graph.undo()));
    for (const control of this.controls)
      control.addEventListener(control.type === 'button' ? 'click' : 'input', () =>
        this.change({ [control.name]: control.type !== 'checkbox' ? control.value : control.checked ? '' : 'shown' }),
      );
    this.set({});
  }

  /** Change view options, and notify the page. */
  change(changes) {
    this.set(changes);
    this.onset(changes);
  }

  /**
   * Show a diff graph.
   * @param shown `graph`, decoded; `unit`; and `rows`: the functions of both sides, or null if they are loaded later;
   *   `sides` and `isTruncated` are for the function panel
   */
  show({ graph, unit, sides, isTruncated = false, rows = null, count = rows?.length ?? 0 }) {
    this.shown = { graph, unit, totals: [graph.sides.left[0], graph.sides.right[0]] };
    this.drawn = ''; // the mode in which the overlay was drawn
    this.paired = false;
    this.fill(rows, count);
    this.panel.show({
      graph,
      unit,
      sides,
      isTruncated,
      initial: () => mostChanged(graph, this.shown.totals, this.options.mode),
    });
  }

  /** Set the table's rows; null until they are loaded. */
  fill(rows, count) {
    this.rows = rows;
    this.table.set({ rows: rows ?? [], unit: this.shown.unit, totals: this.shown.totals, count });
    this.draw();
  }

  /**
   * Mark the changes that are not significant.
   * @param {?object} judgement from diff_cause.js; null while unknown
   */
  judge(judgement) {
    this.table.set({ judgement });
  }

  set(changes) {
    this.options = validOptions({ ...this.options, ...changes }, this.choices);
    const { view, mode, palette } = this.options;
    Object.assign(this.host.dataset, { view, mode });
    for (const control of this.controls) {
      const value = this.options[control.name];
      if (control.type === 'button') control.ariaPressed = String(control.value === value);
      else if (control.type === 'checkbox') control.checked = !value;
      else if (control.value !== value) control.value = value;
    }
    this.scale.replaceChildren(
      ...changeScale(palette).map((colour) => element('span', { style: `background: ${colour}` })),
    );
    this.table.set(this.options);
    this.panel.set({ change: palette, mode });
    this.draw();
  }

  /** Draw the visible views that are not drawn yet, and highlight the search matches. */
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
    this.mark();
  }

  /** The graph with both sides, with frame widths that match the mode. */
  overlaid(mode) {
    const { shown } = this;
    if (mode !== 'share') return shown.graph;
    return (shown.byShares ??= byShares(shown.graph));
  }

  /** Draw both sides on one graph. The zoom is preserved if only the mode changed. */
  drawOverlay(mode) {
    const { overlay } = this.graphs;
    const transforms = this.drawn ? overlay.transforms : [];
    this.drawn = mode;
    overlay.show(this.overlaid(mode), { unit: this.shown.unit, title: 'Flame graph of A and B', transforms });
  }

  drawPair() {
    const { unit, totals, graph } = this.shown;
    this.paired = true;
    this.figures.forEach((figure, side) => {
      this.graphs[side] ??= this.graphIn(figure.lastElementChild);
      figure.querySelector('.dim').textContent = quantity(totals[side], unit);
      this.graphs[side].show(sideOf(graph, side), { unit, title: `Flame graph of ${'AB'[side]}` });
    });
  }

  graphIn(host) {
    const graph = new FlameGraph(host, {
      onframe: (frame) =>
        this.each((other) => {
          if (other !== graph) other.hover(frame && frame.node > 0 && frame.frames === 1 ? frame.name : null);
        }),
      onmenu: (action, frame) => this.act(action, frame),
      onselect: (frame) => this.panel.follow(frame, graph),
      onchange: () => this.reportTrail(),
    });
    return graph;
  }

  act(action, frame) {
    if (action === 'search') this.change({ q: literally(frame.name) });
    if (action === 'sandwich') this.panel.open(frame.name);
    if (action === 'link') this.onlink(literally(frame.name));
  }

  /** Call `act` for each visible graph. */
  each(act) {
    const inView = { both: ['overlay'], overlay: ['overlay'], side: [0, 1], table: [] }[this.options.view];
    return inView
      .map((name) => this.graphs[name])
      .filter(Boolean)
      .map(act);
  }

  reportTrail() {
    const steps = this.each((graph) => graph.trail.map(({ label }) => label)).flat();
    this.trail.textContent = steps.join(' › ');
    this.back.disabled = !steps.length;
  }

  mark() {
    const { q, view, mode } = this.options;
    const found = this.each((graph) => graph.search(q));
    if (!q) this.found.textContent = '';
    else if (view === 'side')
      this.found.textContent = found
        .map(({ functions: count, share }, at) => `${'AB'[at]} ${formatCount(count, 'function')}, ${percent(share)}`)
        .join(' · ');
    else this.found.textContent = this.foundText(found.length === 1 ? found[0] : search(this.overlaid(mode), q));
    this.reportTrail();
  }

  /** Describe the search result, with the values of both sides in the current mode. */
  foundText({ functions: count, sides }) {
    const { totals, unit } = this.shown;
    const values = sides.map(
      (value, side) => `${'AB'[side]} ${sideText(value, totals[side], this.options.mode, unit)}`,
    );
    return `${formatCount(count, 'function')}, ${values.join(', ')}`;
  }
}

/** The function whose self value changed most; empty where there is none. */
function mostChanged(graph, totals, mode) {
  const size = (row) => Math.abs(changeOf(row.leftSelf, row.rightSelf, totals[0], totals[1], mode).change);
  return functions(graph).reduce((most, row) => (!most || size(row) > size(most) ? row : most), null)?.name ?? '';
}
