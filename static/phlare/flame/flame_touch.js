// Touch gestures of a flame graph: a long press opens the menu, two fingers zoom and pan. For tap and drag see
// flame_input.js.

const REST_MS = 500; // duration of the long press that opens the menu
const MAX_SHAKE = 8; // pixels that a finger may move during a long press

/** @type {(fingers: {x: number, y: number}[]) => number} */
const spread = ([a, b]) => Math.max(1, Math.hypot(a.x - b.x, a.y - b.y));

/** Listen for touches. `hand` is the drag state of flame_input.js, which a gesture cancels. */
export function ontouch(flame, hand) {
  const { canvas } = flame;
  const fingers = new Map(); // pointer id -> {x, y} in the window
  let resting = null;
  let endedLong = false; // whether the last finger that was lifted ended a long press
  const placeOf = ({ clientX: x, clientY: y }) => ({ x, y });
  /** @type {(fingers: {x: number}[]) => number} */
  const middle = ([a, b]) => (a.x + b.x) / 2 - canvas.getBoundingClientRect().left;
  const on = (name, act) =>
    canvas.addEventListener(name, (event) => {
      if (event.pointerType === 'touch') act(event);
    });
  const move = () => {
    clearTimeout(resting?.timer);
    resting = null;
  };

  on('pointerdown', (event) => {
    move();
    fingers.set(event.pointerId, placeOf(event));
    const node = flame.at(event.offsetX, event.offsetY);
    if (fingers.size > 1 || node < 0) return;
    resting = { node, place: placeOf(event), isLong: false };
    resting.timer = setTimeout(() => {
      resting.isLong = true;
      flame.point(node);
    }, REST_MS);
  });

  on('pointermove', (event) => {
    if (!fingers.has(event.pointerId)) return;
    if (resting && spread([placeOf(event), resting.place]) > MAX_SHAKE) move();
    const before = [...fingers.values()];
    fingers.set(event.pointerId, placeOf(event));
    if (fingers.size !== 2) return;
    hand.press = null;
    const after = [...fingers.values()];
    flame.scale(middle(after), spread(before) / spread(after));
    const value = ((middle(before) - middle(after)) * (flame.until - flame.from)) / flame.width;
    flame.showRange(flame.from + value, flame.until + value);
  });

  on('pointerup', (event) => {
    fingers.delete(event.pointerId);
    endedLong = Boolean(resting?.isLong);
    if (endedLong) {
      const {
        node,
        place: { x, y },
      } = resting;
      if (hand.press) hand.press.moved = true; // suppresses the zoom on this finger's click
      setTimeout(() => flame.openMenu(node, x, y)); // after the browser's light dismiss, which would close the menu
    }
    move();
  });

  // The browser's click for this touch may arrive after the menu has opened under the finger, and would close it.
  canvas.addEventListener('touchend', (event) => {
    if (endedLong && event.cancelable) event.preventDefault();
  });

  on('pointercancel', (event) => {
    fingers.delete(event.pointerId);
    move();
  });
}
