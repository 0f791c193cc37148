// The function panel of all pages with flame graphs: source, callers, callees and history of the function that the URL
// parameter `fn` names. It always covers all calls of the function, whatever the graph above it is zoomed to.
// Static parts are in templates/ingest/function_panel.html; function_view.js loads source and history.
import { byShares, joinGraphs } from '../flame/diff_data.js';
import { decode } from '../flame/flame_data.js';
import { NO_NAME, visible } from '../flame/frame_name.js';
import { Sandwich } from '../flame/sandwich.js';
import { $ } from '../lib/dom.js';
import { failure, noticeElement } from '../lib/notices.js';
import { onDemand } from '../lib/on_demand.js';
import { getPartial } from '../lib/requests.js';

/** The share of a graph's total that the profiles must still have; the rest may be rounding. */
const COMPLETE = 0.999;

/**
 * One set of profiles: `parameters` of /api/v1/flamegraph, or of /api/v1/inspect/function if `file` is set. `note` is
 * shown with its source.
 * @typedef {{parameters: Record<string, any>, file?: File, note?: string}} Side
 */

export class FunctionPanel {
  profiles = null;
  /** @type {any} the function and the profiles that the panel shows; empty while it is closed */
  shown = {};
  options = {};

  /**
   * @param state the PageState
   * @param {Function} onmenu receives the actions of the frame menu that the page handles
   */
  constructor(state, onmenu) {
    this.state = state;
    this.host = $('function-panel');
    this.sandwich = new Sandwich($('sandwich'), {
      onselect: ({ name }) => this.open(name),
      onmenu: (action, frame) =>
        action === 'sandwich' ? this.open(frame.name) : onmenu(action, frame && { name: frame.name }),
    });
    this.details = onDemand('functionView', ({ FunctionDetails }) => new FunctionDetails());
    this.sizes = [...this.host.querySelectorAll('button[value]')];
    for (const button of this.sizes)
      button.onclick = () => this.resize(button.value === this.host.dataset.size ? '' : button.value);
    $('function-close').onclick = () => this.close();
    // Captured, because the flame graphs use Escape to undo.
    this.host.addEventListener(
      'keydown',
      (event) => {
        if (event.key === 'Escape') {
          event.stopPropagation();
          this.close();
        }
      },
      true,
    );
  }

  /**
   * Set the profiles of the page, or null if there are none.
   * @param {?{graph: object, unit: string, sides: Side[], isTruncated?: boolean, initial: () => string}} profiles
   *   `graph` has no zoom or transforms; `initial` returns the function for a URL with `view=sandwich` and without `fn`
   */
  show(profiles) {
    this.profiles = profiles;
    this.update();
  }

  /** Set the options of the flame graphs; see FlameGraph.set. */
  set(options) {
    this.sandwich.set((this.options = options));
    this.update();
  }

  /** Open a function and move the focus to the panel. */
  open(name) {
    const opener = document.activeElement,
      wasHidden = this.host.hidden;
    this.state.set({ fn: nameForUrl(name) });
    if (this.host.dataset.size === 'small') this.resize('');
    this.update();
    if (this.host.contains(opener)) return;
    this.opener = opener;
    if (wasHidden && opener !== document.body) opener.scrollIntoView({ block: 'nearest' }); // the panel may cover it
    this.host.focus();
  }

  /**
   * Show the function of a frame that was clicked. The focus stays in the graph, and the click's zoom has already added
   * a history entry.
   */
  follow({ name }, graph) {
    const wasHidden = this.host.hidden;
    this.opener = graph.host;
    this.state.set({ fn: nameForUrl(name) }, { replace: true });
    this.update();
    if (wasHidden) graph.host.scrollIntoView({ block: 'nearest' });
  }

  close() {
    this.state.set({ fn: '' });
    this.update();
    this.opener?.focus({ preventScroll: true });
  }

  resize(size) {
    this.host.dataset.size = size;
    for (const button of this.sizes) button.ariaPressed = String(button.value === size);
    this.update();
  }

  /** Bring the panel to the state of the URL. */
  update() {
    const { profiles, state, host } = this;
    if (profiles && state.values.view === 'sandwich')
      state.set(
        { view: state.defaults.view, fn: state.values.fn || nameForUrl(profiles.initial()) },
        { replace: true },
      );
    const { fn } = state.values;
    host.hidden = !profiles || !fn;
    if (host.hidden) return;
    const name = fn === NO_NAME && !profiles.graph.names.includes(fn) ? '' : fn;
    $('function-name').textContent = $('function-name').title = visible(name);
    $('function-scope').textContent = [
      ...new Set(profiles.sides.map(({ file, parameters }) => file?.name ?? parameters.query)),
    ].join(' → ');
    if (host.dataset.size === 'small') return;
    const isNew = this.shown.name !== name || this.shown.profiles !== profiles;
    if (isNew) this.shown = { name, profiles, graph: profiles.graph };
    if (isNew || this.shown.mode !== this.options.mode) this.draw();
    if (isNew) this.load(this.shown);
  }

  draw() {
    const {
        graph,
        name,
        profiles: { unit },
      } = this.shown,
      mode = (this.shown.mode = this.options.mode);
    this.sandwich.show(graph.sides && mode === 'share' ? byShares(graph) : graph, name, { unit, mode });
  }

  load({ name, profiles }) {
    this.running?.abort();
    const { signal } = (this.running = new AbortController());
    if (profiles.isTruncated && name) this.loadSmallFrames(this.shown, signal);
    this.details().then(
      (view) => signal.aborted || view.show(name, profiles, signal),
      (error) => $('lines').replaceChildren(noticeElement(failure('Could not load the source', error))),
    );
  }

  /**
   * Load the calls that were too small for the page's graph. That graph stays in use if the request fails, if some
   * profiles have expired and only their roll-ups remain, or if the function is known only after symbolization.
   */
  async loadSmallFrames(shown, signal) {
    const load = async ({ parameters }) =>
      decode(await getPartial('/api/v1/flamegraph', { ...parameters, function: shown.name }, signal));
    const graphs = await Promise.all(shown.profiles.sides.map(load)).catch(() => null);
    if (!graphs || signal.aborted) return;
    const graph = graphs.length > 1 ? joinGraphs(graphs[0], graphs[1]) : graphs[0];
    if (!graph.names.includes(shown.name) || graph.total[0] < COMPLETE * shown.graph.total[0]) return;
    shown.graph = graph;
    this.draw();
  }
}

/** A function name for the URL, where an empty name would mean no function. */
export const nameForUrl = (name) => name || NO_NAME;
