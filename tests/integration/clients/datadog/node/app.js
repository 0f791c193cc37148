// Counts and keeps memory; prints what it did as JSON. node app.js <seconds>
"use strict";

require("dd-trace").init();

// The profiler attributes the CPU time since the previous sample to the current stack, which moves up to one sampling
// period (10 ms) of each burst to the next function. Bursts are timed so that they are long on a fast machine too.
const BURST_MS = 100;
const ARRAYS_PER_ROUND = 5;

// Global, because the profiler collects the garbage before its last upload.
const kept = (globalThis.kept = []);

function countTo(limit) {
  let number = 0;
  while (number < limit) number += 1;
  return number;
}

function keep() {
  kept.push(Array.from({ length: 50_000 }, (_, index) => index + 0.5));
}

const deadline = Date.now() + 1000 * Number(process.argv[2]);
let counted = 0;

function round() {
  if (Date.now() >= deadline) {
    console.log(JSON.stringify({ counted_ns: 1000 * counted, kept_bytes: 8 * 50_000 * kept.length }));
    return;
  }
  const before = process.cpuUsage();
  const burstEnd = Date.now() + BURST_MS;
  while (Date.now() < burstEnd) countTo(20_000_000);
  const spent = process.cpuUsage(before);
  counted += spent.user + spent.system;
  for (let index = 0; index < ARRAYS_PER_ROUND; index += 1) keep();
  setTimeout(round, 10);
}

round();
