// The export menu: the formats that the server exports, and a PNG of the graph. The formats are in
// templates/ingest/export_menu.html.
import { attachPanel } from '../../controls/menu.js';
import { $, element } from '../../lib/dom.js';
import { onDemand } from '../../lib/on_demand.js';
import { request } from '../../lib/requests.js';
import { ALL_ORIGINS } from '../../query/origins.js';

const loadPicture = onDemand('graphPicture');

/**
 * Make a button open the export menu.
 * @param callbacks `shown()` returns the graph on the screen as {parameters, flame, facts}, or null before the first;
 * `hasPicture()` says whether the page shows that graph; `onfail(error)` handles errors
 */
export function exportMenu(button, { shown, hasPicture, onfail }) {
  async function exportAs(format) {
    try {
      const graph = shown();
      if (!graph) throw new Error('No graph has been loaded yet.');
      await (format === 'png' ? savePicture(graph) : download(graph.parameters, format));
    } catch (error) {
      onfail(error);
    }
  }
  const close = attachPanel(
    button,
    (panel) => {
      panel.append($('export-formats').content.cloneNode(true));
      if (!hasPicture()) panel.querySelector('[value="png"]').closest('li').remove();
      panel.onclick = ({ target }) => {
        const { value: format } = target.closest('button') ?? {};
        if (!format) return;
        close();
        exportAs(format);
      };
    },
    { label: 'Export' },
  );
}

/**
 * Download the selected stacks with all their frames, files and lines, whichever of them the page hides.
 * Use fetch, not a link: a link cannot send the tenant header, and an error would replace the page.
 */
async function download(parameters, format) {
  const response = await request('/api/v1/export', {
    parameters: { ...parameters, ...ALL_ORIGINS, focus: parameters.focus, format },
    headers: { Accept: '*/*' },
  });
  const named = /filename="([^"]+)"/.exec(response.headers.get('Content-Disposition') ?? '');
  save(await response.blob(), named?.[1] ?? `profile.${format}`);
}

async function savePicture(graph) {
  const { from, until } = graph.parameters;
  const { pngOf } = await loadPicture();
  save(await pngOf(graph), `flame-graph-${from}-${until}.png`);
}

function save(blob, name) {
  const link = element('a', { href: URL.createObjectURL(blob), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000); // the browser may still be reading it
}
