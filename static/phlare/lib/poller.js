// Pages that refresh themselves. They show how old their data is and why, and recover when the server does.
// Pages poll because an event stream would occupy a server thread per viewer. Elements are updated in place, which
// preserves focus.
import { $, element, setText } from './dom.js';
import { age } from './format.js';
import { Loader } from './loader.js';
import { failure, showNotices, showStatus } from './notices.js';
import { clock } from './time_range.js';

const TIMEOUT_MS = 15_000;
const MISSED_PERIODS = 3; // without a response, after which data is stale whatever the cause

/**
 * Call `refresh` every `seconds` while the page is visible, and as soon as it becomes visible again. After failures the
 * interval grows up to half a minute. `refresh(isManual)` resolves with false for a failure. Returns {now, stop}.
 */
export function poll(refresh, seconds) {
  let timer = null;
  let failures = 0;
  let isStopped = false;
  async function run(isManual = false) {
    clearTimeout(timer);
    if (isStopped || document.hidden) return;
    failures = (await refresh(isManual)) === false ? failures + 1 : 0;
    clearTimeout(timer);
    if (!isStopped) timer = setTimeout(run, 1000 * Math.min(seconds * 2 ** failures, Math.max(seconds, 30)));
  }
  document.addEventListener('visibilitychange', () => {
    if (!document.hidden) run();
  });
  run();
  return {
    now: () => run(true),
    stop: () => {
      isStopped = true;
      clearTimeout(timer);
    },
  };
}

/** Loads the data of a page every `seconds`. */
export class Poller {
  data = null;
  error = null;

  /**
   * `what`: what is loaded, for example "the ring". `host`: the element that the first response fills.
   * `request(signal)` loads the data, `show(data, signal)` draws it and may load more, `notices(data)` are additional
   * notices. `isPaused()`: refresh only by `now()`. `tick()` is called every second. Data that was old when it was sent
   * has its age in `stale_seconds`.
   */
  constructor({
    what,
    host,
    seconds,
    request,
    show,
    notices = (_data) => [],
    isPaused = () => false,
    tick = () => {},
  }) {
    this.what = what;
    this.seconds = seconds;
    this.request = request;
    this.show = show;
    this.notices = notices;
    this.isPaused = isPaused;
    this.tick = tick;
    this.loader = new Loader(host, { what: `Loading ${what}` });
    this.polling = poll(
      (isManual) => this.loader.isCancelled || (!isManual && this.data && isPaused()) || this.refresh(),
      seconds,
    );
    setInterval(() => this.update(), 1000);
  }

  /** Refresh now; a running request is cancelled. */
  now() {
    this.polling.now();
  }

  /** Age of the data. */
  get ageSeconds() {
    return (performance.now() - this.loadedAt) / 1000 + (this.data.stale_seconds ?? 0);
  }

  /** Whether newer data is not available. */
  get isStuck() {
    return Boolean(this.error || this.data.stale_seconds);
  }

  async refresh() {
    try {
      const data = await this.loader.run(
        (signal) => this.request(AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)])),
        this.data,
      );
      if (data) {
        this.data = data;
        this.error = null;
        this.loadedAt = performance.now();
        this.loadedAtMs = Date.now();
        await this.show(data, AbortSignal.timeout(TIMEOUT_MS));
      }
    } catch (error) {
      this.error = error;
    }
    this.update();
    return !this.error;
  }

  /** Update status and notices. */
  update() {
    const { data, error, loader } = this;
    const retry = () => this.now();
    const isPaused = data && this.isPaused();
    const isStale = data && (this.isStuck || (!isPaused && this.ageSeconds > MISSED_PERIODS * this.seconds));
    document.body.classList.toggle('stale', Boolean(isStale));
    if (isStale) showStatus('stale', `Stale · updated ${age(this.ageSeconds)} ago`);
    else if (isPaused) showStatus('paused', `Paused · updated ${age(this.ageSeconds)} ago`);
    else if (data) showStatus('live', `Live · updated ${Math.round(this.ageSeconds)} s ago`);
    else showStatus(loader.isCancelled ? 'cancelled' : error ? 'failed' : 'loading');
    const problem = `Could not load ${this.what}`;
    showNotices([
      ...(loader.isCancelled ? [loader.cancelledNotice(retry)] : []),
      ...(error
        ? [failure(data ? `Showing data from ${clock(this.loadedAtMs)}. ${problem}` : problem, error, retry)]
        : []),
      ...(data ? this.notices(data) : []),
    ]);
    if (data) this.tick();
  }
}

/** Key figures of a page: [name, value, note, class]. They are updated in place, to preserve the text selection. */
export function showFigures(figures) {
  const host = $('figures');
  const names = figures.map(([name]) => name).join();
  if (host.dataset.names !== names) {
    host.dataset.names = names;
    host.replaceChildren(
      ...figures.map(([name]) =>
        element('div', {}, element('dt', {}, name), element('dd', {}, element('span'), element('small'))),
      ),
    );
  }
  figures.forEach(([, value, note = '', style = ''], number) => {
    const cell = host.children[number].lastElementChild;
    cell.className = style;
    setText(cell.firstChild, value);
    setText(cell.lastChild, note);
  });
}
