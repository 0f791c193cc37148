// The sandwich view of a function: callers above, callees below, merged over all call sites.
import { FlameGraph } from './flame.js';
import { sandwich } from './flame_transforms.js';
import { visible } from './frame_name.js';
import { valuesOf, valuesText } from './frame_values.js';
import { element } from '../lib/dom.js';

export class Sandwich {
  /**
   * @param {HTMLElement} host the container
   * @param {{onmenu?: (action: string, frame: any) => void, onselect?: (frame: any, graph: FlameGraph) => void}}
   *   callbacks of both flame graphs
   */
  constructor(host, { onmenu, onselect } = {}) {
    const hover = (frame) => {
      for (const graph of this.halves ?? []) graph.hover(frame?.name ?? null);
    };
    const [above, below] = [element('div'), element('div')];
    this.heading = element('p', { class: 'sandwich-heading' });
    host.classList.add('sandwich');
    host.replaceChildren(above, this.heading, below);
    this.halves = [above, below].map((half) => new FlameGraph(half, { onframe: hover, onmenu, onselect }));
    this.callers = this.halves[0];
    this.callees = this.halves[1];
    this.callers.view = 'flame';
  }

  /**
   * @param {import('./flame_data.js').Graph} graph with callers above callees
   * @param {string} name of the function
   * @param {{unit?: string, whole?: number, totals?: number[], mode?: import('./change.js').Mode}} [options] those of
   *   FlameGraph.show, and the comparison mode
   */
  show(
    graph,
    name,
    {
      unit = '',
      whole = graph.total[0],
      totals = graph.sides && [graph.sides.left[0], graph.sides.right[0]],
      mode,
    } = {},
  ) {
    const { callers, callees } = sandwich(graph, name);
    const called = visible(name),
      scale = { unit, whole, totals };
    this.callers.show(callers, { ...scale, title: `Callers of ${called}` });
    this.callees.show(callees, { ...scale, title: `Callees of ${called}` });
    const [total] = valuesOf(callees, 0);
    this.heading.textContent = callees.total[0]
      ? `↑ callers · ${called} · ${valuesText([total], { ...scale, mode }).replace('total ', '')} · callees ↓`
      : `${called} is not in this flame graph.`;
  }

  /** Set options of both flame graphs. */
  set(options) {
    for (const graph of this.halves) graph.set(options);
  }
}
