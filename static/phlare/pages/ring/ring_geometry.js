// Token ring geometry, without DOM: the owner of each arc, and downsampling for drawing.

export const RING_SIZE = 2 ** 32;

/**
 * The tokens of a ring in order. `lists[i]` are the tokens of instance i. Returns {tokens: Float64Array[T] ascending,
 * owners: Uint16Array[T]}; a duplicate token is listed twice, once with an empty arc.
 */
export function circleOf(lists) {
  const pairs = lists
    .flatMap((list, owner) => list.map((token) => [token, owner]))
    .sort((entry, other) => entry[0] - other[0]);
  return {
    tokens: Float64Array.from(pairs, ([token]) => token),
    owners: Uint16Array.from(pairs, ([, owner]) => owner),
  };
}

/** Index of the instance that owns a key, which has the first token after it; -1 for an empty ring. */
export function ownerAt({ tokens, owners }, key) {
  let low = 0;
  let high = tokens.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (tokens[middle] > key) high = middle;
    else low = middle + 1;
  }
  return tokens.length ? owners[low % tokens.length] : -1;
}

/**
 * Divide the circle into `steps` equal parts, each with the owner of its longest arc, so that drawing is bounded by
 * pixels, not by tokens. Returns Int16Array[steps]; -1 means no owner.
 */
export function bands({ tokens, owners }, steps) {
  const found = new Int16Array(steps).fill(-1);
  const longest = new Float64Array(steps);
  const arc = (from, to, owner) => {
    const scale = steps / RING_SIZE;
    const first = Math.floor(from * scale);
    const last = Math.min(steps - 1, Math.floor(to * scale));
    for (let step = first; step <= last; step += 1) {
      const length = Math.min(to * scale, step + 1) - Math.max(from * scale, step);
      if (length > longest[step]) {
        longest[step] = length;
        found[step] = owner;
      }
    }
  };
  for (let index = 0; index < tokens.length; index += 1) {
    if (index) arc(tokens[index - 1], tokens[index], owners[index]);
  }
  if (tokens.length) {
    // the arc that wraps around
    arc(tokens[tokens.length - 1], RING_SIZE, owners[0]);
    arc(0, tokens[0], owners[0]);
  }
  return found;
}

/** Runs of equal owners as [[owner, first step, exclusive end], ...], without unowned runs. */
export function runs(owned) {
  const found = [];
  for (let start = 0; start < owned.length;) {
    let end = start + 1;
    while (end < owned.length && owned[end] === owned[start]) end += 1;
    if (owned[start] >= 0) found.push([owned[start], start, end]);
    start = end;
  }
  return found;
}

/** The position of a token as a fraction of the circle, clockwise from the top. */
export const turnOf = (token) => token / RING_SIZE;

/** The token under a point relative to the centre. */
export function tokenAt(x, y) {
  const turn = (Math.atan2(y, x) + Math.PI / 2) / (2 * Math.PI);
  return Math.floor((turn < 0 ? turn + 1 : turn) * RING_SIZE) % RING_SIZE;
}
