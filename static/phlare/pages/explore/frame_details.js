// Loads what the flame graph of the explore page needs only on demand: small frames, and source locations.
import { graphParameters, placesParameters } from './explore_query.js';
import { decode, follow } from '../../flame/flame_data.js';
import { setPlaces } from '../../flame/function_places.js';
import { hasHidden, withSubtree } from '../../flame/subtree.js';
import { getPartial } from '../../lib/requests.js';
import { tenant } from '../../lib/urls.js';

const MAX_PATH_CHARS = 6000; // of a frame's path in a URL; proxies limit the length of URLs

export class FrameDetails {
  /** The paths of the shown graph whose small frames were loaded. */
  deepened = new Set();
  /** The query, type and tenant for which source locations were loaded. */
  placesKey = null;

  /**
   * @param {import('./explore.js').ExplorePage} page
   * @param {import('./page_parts.js').PageParts} parts
   */
  constructor(page, parts) {
    this.page = page;
    this.parts = parts;
  }

  /** After zooming to a frame, load the small frames below it that the whole graph leaves out. */
  async deepen(panel, flame) {
    const { response } = panel;
    const path = flame.zoomed;
    const key = JSON.stringify(path);
    const isOnlyZoomed = path.length && flame.transforms.every(({ kind }) => kind === 'zoom');
    if (!isOnlyZoomed || !response?.hidden_nodes || this.deepened.has(key)) return;
    if (encodeURIComponent(path.join('')).length > MAX_PATH_CHARS) return;
    if (!hasHidden(flame.graph, follow(flame.graph, path))) return;
    this.deepened.add(key);
    const parameters = { ...graphParameters(this.page.state.values, this.page.nowMs), call_site: path };
    await this.parts.load(this.parts.deep, '/api/v1/flamegraph', parameters, (subtree) => {
      if (panel.response === response && JSON.stringify(flame.zoomed) === key)
        panel.show(response, withSubtree(flame.graph, path, decode(subtree)));
    });
  }

  /** Load the source locations of functions when the user first points at one. Failures are ignored. */
  async showPlaces(panel) {
    const { values } = this.page.state;
    const key = JSON.stringify([values.query, values.type, tenant()]);
    if (key === this.placesKey || !panel.response?.total) return;
    this.placesKey = key;
    const places = await getPartial('/api/v1/functions', placesParameters(values, this.page.nowMs)).catch(() => null);
    if (this.placesKey !== key) return;
    setPlaces(places ?? { files: [], functions: [] });
    panel.table.list.refresh();
  }
}
