// Queue depth of each ingester over the last minutes, since the page was opened, and its sparkline.

const WINDOW_MS = 300_000;
const SHORTEST_MS = 60_000; // minimum time span of the sparkline, for a page that was just opened
const STORE = 'phlare-ring-queues';
const WIDTH = 72; // of the view box of the line
const HEIGHT = 18;

/** Records queue depths; the history survives a page reload. */
export class QueueHistory {
  constructor(now = Date.now()) {
    try {
      this.points = new Map(JSON.parse(sessionStorage.getItem(STORE) ?? '[]'));
    } catch {
      this.points = new Map();
    }
    this.drop(now);
    addEventListener('pagehide', () => {
      try {
        sessionStorage.setItem(STORE, JSON.stringify([...this.points]));
      } catch {
        /* the window starts anew then */
      }
    });
  }

  /** Record the depths in a ring response; unknown depths leave a gap. */
  note(instances, now = Date.now()) {
    for (const { id, queue_depth: depth } of instances) {
      if (depth === null) continue;
      if (!this.points.has(id)) this.points.set(id, []);
      this.points.get(id).push([now, depth]);
    }
    this.drop(now);
  }

  drop(now) {
    for (const [id, points] of this.points) {
      const recent = points.filter(([at]) => at > now - WINDOW_MS);
      if (recent.length) this.points.set(id, recent);
      else this.points.delete(id);
    }
  }

  /** The points of one ingester, oldest first: [[at_ms, depth], ...]. */
  of(id) {
    return this.points.get(id) ?? [];
  }
}

/** The points of a 72 x 18 SVG sparkline that spans one to five minutes, with the largest depth at the top. */
export function corners(points, now) {
  const most = Math.max(1, ...points.map(([, depth]) => depth));
  const span = Math.min(WINDOW_MS, Math.max(SHORTEST_MS, now - (points[0]?.[0] ?? now)));
  return points
    .map(
      ([at, depth]) =>
        `${(WIDTH * (1 - (now - at) / span)).toFixed(1)},${(HEIGHT - 1.5 - (HEIGHT - 3) * (depth / most)).toFixed(1)}`,
    )
    .join(' ');
}

/** A description of the sparkline for screen readers. */
export function describeQueue(points, now) {
  const minutes = points.length ? Math.ceil((now - points[0][0]) / 60_000) : 0;
  return `At most ${Math.max(0, ...points.map(([, depth]) => depth))} queued in the last ${minutes === 1 ? 'minute' : `${minutes} minutes`}`;
}
