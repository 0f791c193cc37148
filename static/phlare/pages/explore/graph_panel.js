// The profile panel of the explore page: flame graph, table and call tree, with search and transforms. The page loads
// the data.
import { attachPanel } from '../../controls/menu.js';
import { FlameGraph } from '../../flame/flame.js';
import { functions, literally } from '../../flame/flame_data.js';
import { zoomedOn } from '../../flame/flame_trail.js';
import { PRESETS } from '../../flame/flame_transforms.js';
import { $, element } from '../../lib/dom.js';
import { formatCount, percent, quantity } from '../../lib/format.js';
import { CallTree } from '../../views/call_tree.js';
import { FunctionPanel, nameForUrl as writtenName } from '../../views/function_panel.js';
import { FunctionTable } from '../../views/function_table.js';

const VIEWS = {
  flame: ['flame'],
  table: ['functions'],
  both: ['flame', 'functions'],
  tree: ['call-tree'],
  across: ['across'],
};
const KEYS = Object.keys(VIEWS);
const MAX_STEPS_CHARS = 6000; // of steps in a link; proxies limit the length of URLs

export class GraphPanel {
  response = null;
  ready = false;
  restoring = false;

  /**
   * @param state the PageState; this panel owns view, q, fn, steps, direction and colour
   * @param callbacks `onsteps(flame)`: the steps changed; `onaction(action, frame)`: diff, link or help; `onacross()`:
   *   show the values of a label side by side; `side()`: the shown profiles, for the function panel; `wantsTop()`: the
   *   server's rows of the function table, or null until they are loaded
   */
  constructor(state, { onsteps, onaction, onacross, side, wantsTop = () => null }) {
    this.state = state;
    this.onsteps = onsteps;
    this.onacross = onacross;
    this.side = side;
    this.wantsTop = wantsTop;
    const menu = (this.menu = (action, frame) => this.act(action, frame, onaction));
    this.function = new FunctionPanel(state, menu);
    const onselect = (this.onselect = (frame, graph) => this.function.follow(frame, graph));
    this.flame = new FlameGraph($('flame'), {
      onframe: (frame) => this.table?.hover(frame && frame.frames === 1 ? frame.name : null),
      onmenu: menu,
      onselect,
      onchange: () => this.changed(),
      functionsOf: (profile) => this.rows(profile),
    });
    this.table = new FunctionTable($('functions'), {
      onhover: (name) => this.flame.hover(name),
      onselect: (name) => this.function.open(name),
    });
    this.tree = new CallTree($('call-tree'), { onselect: (node, name) => this.function.open(name) });
    this.ready = true;
    this.controls();
  }

  /** Create another flame graph that shares the frame menu. */
  graphIn(host, onframe) {
    return new FlameGraph(host, { onframe, onmenu: this.menu, onselect: this.onselect });
  }

  controls() {
    for (const button of document.querySelectorAll('#views [data-view]'))
      button.addEventListener('click', () => this.setView(button.dataset.view));
    $('search').addEventListener('input', () => {
      this.state.set({ q: $('search').value }, { replace: true });
      this.search();
    });
    $('search').addEventListener('keydown', (event) => {
      if (event.key === 'Enter') this.flame.nextMatch(event.shiftKey ? -1 : 1);
      else if (event.key === 'Escape' && $('search').value) {
        $('search').value = '';
        this.state.set({ q: '' }, { replace: true });
        this.search();
      }
    });
    $('undo').addEventListener('click', () => this.flame.undo());
    $('direction').addEventListener('click', () => this.toggleDirection());
    $('colour').addEventListener('change', () => {
      this.state.set({ colour: $('colour').value });
      this.applyOptions();
    });
    attachPanel($('hide'), (panel) => this.presets(panel), { label: 'Hide frames' });
    addEventListener('keydown', (event) => this.key(event));
  }

  presets(panel) {
    const taken = new Set(this.flame.transforms.map((step) => step.preset));
    const item = (text, transform, isTaken) =>
      element(
        'li',
        {},
        element(
          'button',
          {
            class: 'quiet',
            disabled: isTaken,
            onclick: (event) => {
              event.target.closest('[popover]').hidePopover();
              this.flame.apply(transform);
            },
          },
          text,
        ),
      );
    panel.append(
      element(
        'ul',
        { class: 'choices' },
        ...Object.entries(PRESETS).map(([preset, { label }]) =>
          item(label, { kind: 'preset', preset }, taken.has(preset)),
        ),
        item('Collapse recursion', { kind: 'collapse' }, false),
        item('Invert call tree', { kind: 'invert' }, false),
      ),
    );
  }

  /** Show a response. Pass `graph` to show something other than its decoded graph. */
  show(response, graph = response) {
    const isNew = response !== this.response;
    this.response = response;
    $('graph-views').dataset.shown = '';
    $('graph-views').classList.remove('skeleton');
    this.restoring = true; // transforms come from the URL and must not be written back
    this.flame.show(graph, { unit: response.unit, title: 'Flame graph', transforms: this.steps() });
    this.restoring = false;
    const { base } = this.flame.steps;
    if (isNew)
      this.function.show({
        graph: base,
        unit: response.unit,
        sides: [this.side()],
        isTruncated: response.hidden_nodes > 0,
        initial: () => this.rows(base)[0]?.name ?? '',
      });
    this.restore();
  }

  /** Restore view, search, colours and steps from the URL. */
  restore() {
    const { values } = this.state;
    if (this.response && JSON.stringify(this.flame.transforms) !== JSON.stringify(this.steps())) {
      this.restoring = true;
      this.flame.show(this.flame.steps.base, {
        unit: this.response.unit,
        title: 'Flame graph',
        transforms: this.steps(),
      });
      this.restoring = false;
    }
    if ($('search').value !== values.q) $('search').value = values.q;
    this.applyOptions();
    this.views();
    this.search();
  }

  /** The transforms in the URL. Invalid transforms, and those added by a later version, are dropped. */
  steps() {
    try {
      const found = JSON.parse(this.state.values.steps || '[]');
      return Array.isArray(found) ? found.filter(isStep) : [];
    } catch {
      return [];
    }
  }

  changed() {
    if (!this.ready) return;
    const { transforms } = this.flame;
    if (!this.restoring) this.state.set({ steps: serialiseSteps(transforms) });
    this.trail();
    this.views();
    if (this.found) this.search();
    this.onsteps(this.flame);
  }

  /** Move the focus to the first visible part, because the focused element was removed. */
  restoreFocus() {
    [...$('graph-views').querySelectorAll('[tabindex="0"]')]
      .find((view) => view.checkVisibility())
      ?.focus({ preventScroll: true });
  }

  trail() {
    const { trail } = this.flame;
    const steps = trail.map(({ label }, index) =>
      element(
        'li',
        {},
        element(
          'button',
          {
            class: 'quiet',
            title: label,
            'aria-current': index === trail.length - 1 ? 'step' : null,
            onclick: () => this.flame.back(index + 1),
          },
          label,
        ),
      ),
    );
    const whole = element('li', {}, element('button', { class: 'quiet', onclick: () => this.flame.back(0) }, 'All'));
    const held = document.activeElement.closest('#trail button, #undo');
    $('trail').replaceChildren(...(trail.length ? [whole, ...steps] : []));
    $('undo').disabled = !trail.length;
    if (held && ((!$('trail').contains(held) && held !== $('undo')) || !trail.length)) this.restoreFocus();
  }

  setView(view) {
    this.state.set({ view });
    this.views();
  }

  /**
   * The state for a link to a frame: a zoom, by name if the path is too long. Frames of the function panel have no
   * path.
   */
  stateOf({ name, path }) {
    if (!path) return { fn: writtenName(name) };
    const steps = serialiseSteps(zoomedOn(this.flame.steps, path).steps.map(({ transform }) => transform));
    return encodeURIComponent(steps).length > MAX_STEPS_CHARS ? { q: `^${literally(name)}$` } : { steps };
  }

  views() {
    const { values } = this.state;
    const view = viewOf(values.view);
    for (const button of document.querySelectorAll('#views [data-view]'))
      button.ariaPressed = String(button.dataset.view === view);
    const held = document.activeElement.closest('#graph-views > *');
    for (const id of new Set(Object.values(VIEWS).flat())) $(id).hidden = !VIEWS[view].includes(id);
    $('graph-views').dataset.view = view;
    if (held?.hidden) this.restoreFocus();
    if (!this.response) return;
    const { profile, drawn } = this.flame.part; // of the zoomed subtree
    const { whole } = this.flame;
    const { unit } = this.response;
    if (VIEWS[view].includes('functions') && this.tableGraph !== profile) {
      this.tableGraph = profile;
      this.table.show(this.rows(profile), whole, unit);
    }
    this.across();
    if (view === 'tree' && this.treeGraph !== drawn) {
      this.treeGraph = drawn;
      this.tree.show(drawn, { unit, whole, rows: drawn.inverted ? this.rows(profile) : [] });
    }
  }

  /** Update the side-by-side view from the state, if it is visible. */
  across() {
    if (this.response && this.state.values.view === 'across') this.onacross();
  }

  /** Function rows. If the graph omits small frames, the server's rows are used, so that every number is exact. */
  rows(profile) {
    return (profile === this.flame.steps.base ? this.wantsTop() : null) ?? functions(profile);
  }

  /** Update the function values after their rows were loaded. */
  relist() {
    this.tableGraph = this.treeGraph = this.flame.functions = null;
    this.views();
  }

  search() {
    const text = this.state.values.q;
    this.found = this.flame.search(text);
    $('search-result').textContent = this.found
      ? `${formatCount(this.found.functions, 'function')} · ${percent(this.found.share)}`
      : '';
    this.table.filter(text);
    this.tree.search(text);
    this.across();
  }

  toggleDirection() {
    this.state.set({ direction: this.state.values.direction === 'flame' ? 'icicle' : 'flame' });
    this.applyOptions();
  }

  applyOptions() {
    const { direction, colour } = this.state.values;
    const view = direction === 'flame' ? 'flame' : 'icicle',
      scheme = colour === 'value' ? 'value' : 'package';
    $('direction').ariaPressed = String(view === 'flame');
    $('colour').value = scheme;
    if (this.flame.view !== view || this.flame.options.scheme !== scheme) this.flame.set({ view, scheme });
    this.function.set({ scheme });
    this.across();
  }

  act(action, frame, onaction) {
    if (action === 'sandwich' && frame) this.function.open(frame.name);
    else if (action === 'search' && frame) {
      $('search').value = `^${literally(frame.name)}$`;
      this.state.set({ q: $('search').value });
      this.search();
    } else onaction(action, frame);
  }

  key(event) {
    if (
      event.defaultPrevented ||
      event.ctrlKey ||
      event.metaKey ||
      event.altKey ||
      event.target.closest('input, select, textarea, [popover]')
    )
      return;
    if (event.key === '/') $('search').focus();
    else if (KEYS[event.key - 1]) this.setView(KEYS[event.key - 1]);
    else if (event.key === 'Backspace') this.flame.undo();
    else return;
    event.preventDefault();
  }

  /** Total value, number of profiles and frames. */
  facts() {
    const { response } = this;
    const nodes = response.levels.reduce((sum, level) => sum + level.length, 0) / 4 - 1;
    let scope = `${response.in_use ? 'in use on average, from' : 'in'} ${formatCount(response.profiles, 'profile')}`;
    if (response.basis) scope = `per call in ${formatCount(Math.round(response.basis.calls), 'call')}`;
    else if (this.state.values.trace) scope = 'in this trace'; // `profiles` counts all that were searched
    return `${quantity(response.total, response.unit)} ${scope} · ${formatCount(nodes, 'frame')}`;
  }
}

const KINDS = {
  focus: 'name',
  hide: 'name',
  merge: 'name',
  zoom: 'path',
  subtree: 'path',
  collapse: null,
  invert: null,
  preset: 'preset',
};

/** Serialise transforms for the URL. */
const serialiseSteps = (transforms) => (transforms.length ? JSON.stringify(transforms) : '');

/** The view of this name, or the default for an invalid one. */
export const viewOf = (name) => (Object.hasOwn(VIEWS, name) ? name : 'both');

/** Whether a value from the URL is a valid transform. */
export function isStep(step) {
  if (!step || !Object.hasOwn(KINDS, step.kind)) return false;
  if (step.kind === 'preset') return Object.hasOwn(PRESETS, step.preset);
  const value = step[KINDS[step.kind]];
  return (
    KINDS[step.kind] === null ||
    (KINDS[step.kind] === 'path'
      ? Array.isArray(value) && value.every((frame) => typeof frame === 'string')
      : typeof value === 'string')
  );
}
