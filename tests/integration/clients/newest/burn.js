// Takes a processor for some seconds in one function, and writes how long that was by both clocks to did.json.
"use strict";

const { PYROSCOPE_SERVER_ADDRESS: serverAddress, PYROSCOPE_APPLICATION_NAME: appName } = process.env;
const pyroscope = serverAddress && require("@pyroscope/nodejs");

function spent() {
  const { user, system } = process.cpuUsage();
  return 1000 * (user + system);
}

function burn(seconds) {
  let number = 0;
  for (const end = spent() + 1e9 * seconds; spent() < end; ) {
    for (let step = 0; step < 1e7; step += 1) number = (number + step) % 1000;
  }
  return number;
}

if (pyroscope) {
  pyroscope.init({ serverAddress, appName });
  pyroscope.start();
}
// Profilers start once the event loop has turned.
setTimeout(async () => {
  const [cpu, wall] = [spent(), performance.now()];
  burn(Number(process.env.BURN_SECONDS));
  const did = { cpu: spent() - cpu, wall: 1e6 * (performance.now() - wall) };
  require("fs").writeFileSync("did.json", JSON.stringify(did));
  if (pyroscope) await pyroscope.stop();
}, 2000);
