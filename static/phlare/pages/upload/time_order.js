// The flame chart of a file: one chart per thread below a shared axis, zoomed and panned together. Static parts are in
// templates/ingest/upload.html.
import { visible } from '../../flame/frame_name.js';
import { element } from '../../lib/dom.js';
import { formatCount, percent, quantity } from '../../lib/format.js';
import { failure, showNotices } from '../../lib/notices.js';
import { sendJson } from '../../lib/requests.js';

const THREADS = 8; // initial threads, and threads added per click
const TICK_ROOM = 90; // pixels
/**
 * @type {[number, string][]}
 */
const UNITS = [
  [1e9, 's'],
  [1e6, 'ms'],
  [1e3, 'µs'],
  [1, 'ns'],
];
const NANOSECONDS = 'nanoseconds';

/** Format a time since the start, with enough digits to distinguish times `step` apart. */
export function sinceStart(time, step) {
  const [size, unit] = UNITS.find(([least]) => Math.max(time, step) >= least) ?? UNITS.at(-1);
  return `${(time / size).toFixed(Math.max(0, Math.round(Math.log10(size)) - Math.floor(Math.log10(Math.max(1, step)))))} ${unit}`;
}

/** At most `most` round times within a range, and their step. */
export function ticksOf(from, until, most) {
  const least = Math.max(1, (until - from) / most),
    power = 10 ** Math.floor(Math.log10(least));
  const step = power * [1, 2, 5, 10].find((factor) => power * factor >= least),
    first = Math.ceil(from / step);
  return { step, ticks: Array.from({ length: Math.ceil(until / step) - first }, (_, at) => (first + at) * step) };
}

/** The caveats of a response of /api/v1/inspect/time-order. */
export function caveats({ threads, has_pauses: hasPauses, left_out_threads: others, left_out_ns: shortest }) {
  return [
    !threads.length && 'This file has no sample timestamps.',
    !hasPauses &&
      'This file records the order of its samples but no timestamps. Pauses are not shown, and threads are not aligned.',
    shortest && `The file has too many calls: calls of ${quantity(shortest, NANOSECONDS)} or less are not drawn.`,
    others && `${formatCount(others, 'thread')} with the least activity ${others === 1 ? 'is' : 'are'} not drawn.`,
  ].filter(Boolean);
}

/**
 * The class of a thread's chart. A function can have many adjacent bars, so a zoom is a time range, not a path.
 * @param {typeof import('../../flame/flame.js').FlameGraph} FlameGraph
 */
const chartClass = (FlameGraph, view) =>
  class extends FlameGraph {
    zoom(node) {
      view.showRange(this.graph.x[node], this.graph.x[node] + this.graph.total[node]);
    }

    showRange(from, until) {
      view.showRange(from, until);
    }

    moveTo(from, until) {
      super.showRange(from, until);
    }

    undo() {
      this.zoom(0);
      return false;
    }

    /** Transforms are disabled: merged calls would have no position in time. */
    apply() {}

    openMenu() {}

    extent() {
      return 'in chronological order';
    }
  };

export class TimeOrder {
  charts = [];
  response = null;
  text = '';

  /**
   * @param FlameGraph the class, passed in because the page has already loaded it
   * @param {(action: string, frame: any) => void} onmenu passed on to FlameGraph
   */
  constructor(host, FlameGraph, onmenu) {
    const part = (selector) => host.querySelector(selector);
    this.host = host;
    this.onmenu = onmenu;
    this.Chart = chartClass(FlameGraph, this);
    this.axis = part('.time-axis');
    this.list = part('.threads');
    this.description = part('output');
    this.more = part('.more');
    this.notices = part('[role="alert"]');
    this.more.onclick = () => this.drawThreads(this.list.childElementCount + THREADS);
    new ResizeObserver(() => this.drawAxis()).observe(this.axis);
  }

  /** Show a file. It is uploaded again for this, because few users open this view. */
  async show(file) {
    if (file === this.file) return;
    this.running?.abort();
    const { signal } = (this.running = new AbortController());
    this.file = file;
    this.response = null;
    this.drawThreads(0);
    this.axis.replaceChildren();
    showNotices([['info', 'Reading timestamps…']], this.notices);
    try {
      this.response = await sendJson('POST', '/api/v1/inspect/time-order', {
        body: file,
        headers: { 'Content-Type': 'application/octet-stream' },
        signal,
      });
      showNotices(
        caveats(this.response).map((text) => ['info', text]),
        this.notices,
      );
      this.from = 0;
      this.until = this.response.duration_ns;
      this.drawThreads(THREADS);
    } catch (error) {
      if (!signal.aborted)
        showNotices(
          [
            failure('Could not read the timestamps in this file', error, () => {
              this.file = null;
              this.show(file);
            }),
          ],
          this.notices,
        );
    }
  }

  drawThreads(count) {
    const { threads = [], names, duration_ns: duration } = this.response ?? {};
    this.list.replaceChildren(
      ...threads.slice(0, count).map(({ name, busy_ns: busy, levels }, at) => {
        const chart = (this.charts[at] ??= new this.Chart(element('div'), {
          onframe: (frame) => this.describe(this.charts[at], frame),
          onmenu: this.onmenu,
        }));
        const called = name ? visible(name) : 'Thread';
        chart.show({ names: [called, ...names.slice(1)], levels }, { unit: NANOSECONDS, title: called });
        chart.search(this.text);
        return element(
          'figure',
          {},
          element(
            'figcaption',
            {},
            called,
            ' ',
            element('span', { class: 'dim' }, `${quantity(busy, NANOSECONDS)} sampled, ${percent(busy / duration)}`),
          ),
          chart.host,
        );
      }),
    );
    this.more.hidden = threads.length <= count;
    this.more.textContent = `Show more threads (${threads.length - count} left)`;
    if (this.list.childElementCount) this.showRange(this.from, this.until);
  }

  showRange(from, until) {
    for (const chart of this.charts.slice(0, this.list.childElementCount)) chart.moveTo(from, until);
    ({ from: this.from, until: this.until } = this.charts[0]);
    this.drawAxis();
  }

  /** Reset the zoom to the whole time range. */
  undo() {
    if (this.list.childElementCount) this.showRange(0, this.response.duration_ns);
  }

  drawAxis() {
    if (!this.list.childElementCount) return;
    const { from, until } = this,
      { step, ticks } = ticksOf(from, until, Math.max(2, this.axis.clientWidth / TICK_ROOM));
    this.axis.replaceChildren(
      ...ticks.map((tick) =>
        element('span', { style: `left: ${(100 * (tick - from)) / (until - from)}%` }, sinceStart(tick, step)),
      ),
    );
  }

  describe(chart, frame) {
    const isCall = frame?.node > 0 && frame.frames === 1;
    this.description.textContent = isCall
      ? `At ${sinceStart(chart.graph.x[frame.node], frame.total / 10)} for ${quantity(frame.total, NANOSECONDS)}: ${visible(frame.name)}`
      : '';
    for (const other of this.charts) if (other !== chart) other.hover(isCall ? frame.name : null);
  }

  search(text) {
    this.text = text;
    for (const chart of this.charts) chart.search(text);
  }
}
