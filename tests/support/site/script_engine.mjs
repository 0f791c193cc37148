// Evaluates expressions over the pages' modules: one line of JSON in, one line of JSON out, until stdin is closed.
import { createInterface } from 'node:readline';

const AsyncFunction = (async () => {}).constructor;
const plain = (key, value) => (ArrayBuffer.isView(value) ? Array.from(value) : value);
const load = (name) => import(`../../../static/phlare/${name}.js`);

for await (const line of createInterface({ input: process.stdin })) {
    const { module, expression, data } = JSON.parse(line);
    const answer = {};
    try {
        const m = await load(module);
        const evaluate = new AsyncFunction('m', 'data', 'load', ...Object.keys(m), `return (${expression});`);
        answer.value = await evaluate(m, data, load, ...Object.values(m));
    } catch (error) {
        answer.error = String(error.stack);
    }
    console.log(JSON.stringify(answer, plain));
}
