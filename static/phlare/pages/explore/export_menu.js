// The export menu: the formats that the server exports, and a PNG of the canvas. The formats are in
// templates/ingest/export_menu.html.
import { attachPanel } from '../../controls/menu.js';
import { $, element } from '../../lib/dom.js';
import { request } from '../../lib/requests.js';

/**
 * Make a button open the export menu.
 * @param callbacks `parameters()` returns the query of the shown graph; `canvas()` returns its canvas; `onfail(error)`
 * handles errors
 */
export function exportMenu(button, { parameters, canvas, onfail }) {
  // Use fetch, not a link: a link cannot send the tenant header, and an error would replace the page.
  async function download(format) {
    try {
      const response = await request('/api/v1/export', {
        parameters: { ...parameters(), format },
        headers: { Accept: '*/*' },
      });
      const named = /filename="([^"]+)"/.exec(response.headers.get('Content-Disposition') ?? '');
      save(await response.blob(), named?.[1] ?? `profile.${format}`);
    } catch (error) {
      onfail(error);
    }
  }
  const close = attachPanel(
    button,
    (panel) => {
      panel.append($('export-formats').content.cloneNode(true));
      panel.onclick = ({ target }) => {
        const { value: format } = target.closest('button') ?? {};
        if (!format) return;
        close();
        if (format === 'png') canvas().toBlob((blob) => save(blob, 'flame-graph.png'));
        else download(format);
      };
    },
    { label: 'Export' },
  );
}

function save(blob, name) {
  const link = element('a', { href: URL.createObjectURL(blob), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000); // the browser may still be reading it
}
