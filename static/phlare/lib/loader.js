// Loading data for one part of a page: a skeleton or the dimmed old content first, then the elapsed time and a Cancel
// button.
import { element } from './dom.js';
import { progressOf } from './requests.js';

const QUIET_MS = 200;
const LONG_MS = 2000;

/** Runs the requests of one part of a page, one at a time: a newer request cancels the one before. */
export class Loader {
  controller = null;
  timers = [];
  bar = null;
  isCancelled = false;

  /** `host` is the element that is filled. `skeleton`: its class while it is empty; null for none. */
  constructor(host, { what = 'Loading', skeleton = 'skeleton' } = {}) {
    this.host = host;
    this.what = what;
    this.skeleton = skeleton;
  }

  /**
   * Run `request(signal)`. Resolves with its result, or with undefined when it was cancelled.
   * `isSilent`: show no progress, as for a refresh in the background.
   */
  async run(request, isSilent = false) {
    this.cancel();
    const controller = new AbortController();
    this.controller = controller;
    this.isCancelled = false;
    if (!isSilent) this.show();
    try {
      const result = await request(controller.signal);
      return controller.signal.aborted ? undefined : result;
    } catch (error) {
      if (controller.signal.aborted) return undefined;
      throw error;
    } finally {
      if (this.controller === controller) this.clear();
    }
  }

  /** The notice after the user cancelled a request. */
  cancelledNotice(retry) {
    return [
      'info',
      `${this.what} cancelled.`,
      element(
        'button',
        {
          onclick: () => {
            this.isCancelled = false;
            retry();
          },
        },
        'Try again',
      ),
    ];
  }

  /** Cancel the running request. */
  cancel() {
    this.controller?.abort();
    this.clear();
  }

  show() {
    this.host.ariaBusy = true;
    const startedAt = performance.now();
    this.timers = [
      setTimeout(
        () => this.host.classList.add(this.host.childElementCount || !this.skeleton ? 'busy' : this.skeleton),
        QUIET_MS,
      ),
      setTimeout(() => this.showProgress(startedAt), LONG_MS),
    ];
  }

  showProgress(startedAt) {
    const seconds = element('span', { 'aria-live': 'off' }); // announced once, not every second
    const progress = element('progress', { 'aria-label': this.what });
    const { signal } = this.controller;
    let blocks = '';
    const tick = () => {
      seconds.textContent = `${this.what}: ${Math.round((performance.now() - startedAt) / 1000)} s${blocks}`;
    };
    const look = async () => {
      const found = await progressOf(signal).catch(() => null);
      if (this.controller?.signal !== signal) return;
      // Poll only after a delay: pending polls would use up the browser's connections and delay the request itself.
      this.timers.push(setTimeout(look, LONG_MS));
      if (!found?.blocks) return;
      Object.assign(progress, { max: found.blocks, value: found.blocks_read });
      blocks = `, ${found.blocks_read} of ${found.blocks} blocks`;
    };
    tick();
    look();
    this.timers.push(setInterval(tick, 1000));
    this.bar = element(
      'div',
      { class: 'waiting', role: 'status' },
      progress,
      seconds,
      element(
        'button',
        {
          onclick: () => {
            this.isCancelled = true;
            this.cancel();
          },
        },
        'Cancel',
      ),
    );
    this.host.before(this.bar);
  }

  clear() {
    for (const timer of this.timers) {
      clearTimeout(timer);
      clearInterval(timer);
    }
    this.timers = [];
    this.controller = null;
    this.bar?.remove();
    this.bar = null;
    this.host.ariaBusy = null;
    this.host.classList.remove('busy', ...(this.skeleton ? [this.skeleton] : []));
  }
}
