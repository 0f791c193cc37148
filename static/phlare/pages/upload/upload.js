// The upload page: shows one file or compares two. The server stores a file only when it is saved to a service.
// Two files are compared in the browser, so the server stores neither.
import { exploreState, firstTab, pairsOf, serviceNameOf, tabsOf } from './file_pairs.js';
import { step } from '../../controls/menu.js';
import { functionRows, joinGraphs } from '../../flame/diff_data.js';
import { FlameGraph } from '../../flame/flame.js';
import { decode, functions, literally } from '../../flame/flame_data.js';
import { explainWidth } from '../../flame/width_hint.js';
import { $, element } from '../../lib/dom.js';
import { formatCount, percent, quantity } from '../../lib/format.js';
import { Loader } from '../../lib/loader.js';
import { showFieldError, failure, noticeElement, showNotices, showStatus } from '../../lib/notices.js';
import { onDemand } from '../../lib/on_demand.js';
import { getJson, sendJson } from '../../lib/requests.js';
import { formatSelector } from '../../lib/selector.js';
import { PageState } from '../../lib/state.js';
import { clock } from '../../lib/time_range.js';
import { tenant, withParameters } from '../../lib/urls.js';
import { noCount } from '../../lib/written_numbers.js';
import { DiffView, VIEW_DEFAULTS, searchBySlash } from '../../views/diff_view.js';
import { FunctionPanel } from '../../views/function_panel.js';
import { FunctionTable } from '../../views/function_table.js';

const MAX_NODES = 65536;
const MAX_FILES = 2;
const TIME_ADVICE = 'Save it again, and tick “Use the current time instead of the time in the file”.';
const ALERT = { role: 'alert' };

const state = new PageState({ tab: '', order: '', ...VIEW_DEFAULTS }, () => draw());
const loader = new Loader($('files'), { what: 'Loading files', skeleton: null });
let files = []; // of {file, response, error}; a saved one also has {saved, notice, link}
let maxBytes = Infinity;
let tabs = [];
let tab = null; // the shown tab
let times = null; // the flame chart, while it is shown

const panel = new FunctionPanel(state, (action, frame) =>
  $('compare').hidden ? act(action, frame) : compare.act(action, frame),
);
const flame = new FlameGraph($('flame'), {
  onframe: (frame) => table.hover(frame && frame.node > 0 ? frame.name : null),
  onmenu: act,
  onselect: (frame) => panel.follow(frame, flame),
  onchange: ({ trail }) => {
    $('back').disabled = !trail.length;
  },
});
const timeOrder = onDemand('timeOrder', ({ TimeOrder }) => new TimeOrder($('time-order'), FlameGraph, act));
const table = new FunctionTable($('functions'), {
  onhover: (name) => flame.hover(name),
  onselect: (name) => panel.open(name),
});
const compare = new DiffView($('compare'), panel, { onset: (changes) => state.set(changes, { replace: true }) });

function act(action, frame) {
  if (action === 'search') search(literally(frame.name));
  if (action === 'sandwich') panel.open(frame.name);
}

/** The file and the index of one of its profiles, for the function panel. */
function sideOf(profile) {
  const { file, response } = files.find((upload) => upload.response?.profiles.includes(profile));
  return { file, parameters: { ...hints(), profile: response.profiles.indexOf(profile) } };
}

function search(text) {
  state.set({ q: text }, { replace: true });
  $('search').value = text;
  const found = flame.search(text);
  table.filter(text);
  updateLinks();
  times?.search(text);
  $('found').textContent = found ? `${formatCount(found.functions, 'function')}, ${percent(found.share)}` : '';
}

/** Options for files that do not specify them. */
const hints = () => ({ type: $('kind').value, sample_rate: $('rate').value });

/** The options belong to the files for which they were set. */
function clearHints() {
  $('kind').value = $('rate').value = '';
}

/** Add files: two replace the current ones, a single one is added to those that could be opened. */
function addFiles(chosen) {
  const brought = [...chosen].slice(0, MAX_FILES).map((file) => ({ file, response: null, error: null }));
  if (!brought.length) return;
  state.set({ fn: '' }, { replace: true });
  const usable = files.filter((upload) => !upload.error);
  if (files.length && (brought.length === MAX_FILES || !usable.length)) clearHints();
  files = brought.length < MAX_FILES ? [...usable.slice(0, MAX_FILES - 1), ...brought] : brought;
  showNotices(
    chosen.length > MAX_FILES ? [['info', `Only the first two of ${chosen.length} files are compared.`]] : [],
  );
  read();
}

/** Upload the files that have not been parsed yet. */
async function read() {
  drawFiles();
  const open = files.filter((upload) => !upload.response && !upload.error);
  if (open.length) showStatus('loading');
  const done = await loader.run((signal) => Promise.all(open.map((upload) => inspect(upload, signal))));
  if (done === undefined && loader.controller) return; // more files were added, so all are read again
  if (done === undefined) for (const upload of open) if (!upload.response) upload.error ??= new Error('Cancelled.');
  drawFiles();
  draw();
  if (files.some((upload) => upload.error)) showStatus('failed');
  else if (files.length) showStatus('loaded', `Loaded ${clock(Date.now())}`);
  else showStatus('empty', '');
}

async function inspect(upload, signal) {
  const { file } = upload;
  try {
    if (file.size > maxBytes)
      throw new Error(
        `The file is too large: ${quantity(file.size, 'bytes')}, the limit is ${quantity(maxBytes, 'bytes')}.`,
      );
    const response = (upload.response = await sendJson('POST', '/api/v1/inspect', {
      parameters: { ...hints(), max_nodes: MAX_NODES },
      body: file,
      headers: { 'Content-Type': 'application/octet-stream' },
      signal,
    }));
    if (!response.profiles.length)
      throw new Error(`The file has no samples with a positive value. ${negativeText(response)}`.trim());
  } catch (error) {
    if (!signal.aborted) Object.assign(upload, { response: null, error });
  }
  return true;
}

/** Show the name, detected format and error of each file. */
function drawFiles() {
  $('files').hidden = !files.length;
  $('drop').classList.toggle('small', files.length > 0);
  if (files.length) $('formats').open = Object.values(hints()).some(Boolean); // an option in force stays in view
  $('swap').hidden = files.length < MAX_FILES;
  const letter = (at) => (files.length > 1 ? element('strong', { class: 'letter' }, 'AB'[at]) : null);
  $('file-list').replaceChildren(
    ...files.map((upload, at) =>
      element(
        'li',
        { class: files.length > 1 ? `side-${at}` : null },
        element(
          'div',
          { class: 'controls' },
          letter(at),
          element('span', { class: 'file-name' }, upload.file.name),
          element('span', { class: 'dim' }, factsOf(upload)),
          element(
            'span',
            { class: 'push file-actions' },
            upload.response ? element('button', { onclick: () => openSaveDialog(upload) }, 'Save…') : null,
            element('button', { 'aria-label': `Remove ${upload.file.name}`, onclick: () => remove(upload) }, 'Remove'),
          ),
        ),
        upload.error ? errorNotice(upload) : null,
        ...(upload.response ? [negativeText(upload.response), ...upload.response.notes] : [])
          .filter(Boolean)
          .map((note) => noticeElement(['warn', note])),
        upload.notice ?? null,
      ),
    ),
  );
}

function factsOf({ file, response, error }) {
  const size = quantity(file.size, 'bytes');
  if (!response) return error ? size : `${size}, loading`;
  const more = response.left_out ? `, ${response.left_out} more not shown` : '';
  return `${size}, format ${response.format}, ${formatCount(response.profiles.length, 'profile')}${more}${droppedText(response)}`;
}

/** Describe the data that was dropped from the file, such as unsupported events. */
function droppedText({ dropped: { negative_samples: _, ...others } }) {
  const names = Object.entries(others).map(([what, count]) => `${count.toLocaleString()} ${what.replaceAll('_', ' ')}`);
  return names.length ? `; left out: ${names.join(', ')}` : '';
}

/** Files that are the difference of two profiles have negative values, which a flame graph cannot show. */
function negativeText({ dropped: { negative_samples: count } }) {
  return count
    ? `${formatCount(count, 'negative sample')} ignored. This looks like a diff: upload its two source profiles to compare them.`
    : '';
}

function errorNotice(upload) {
  const again = () => {
    upload.error = null;
    read();
  };
  return noticeElement(failure('Could not open this file', upload.error, again), ALERT);
}

function remove(upload) {
  files = files.filter((other) => other !== upload);
  if (!files.length) clearHints();
  showNotices([]);
  read();
}

/** Show the selected tab of one file or of a comparison. */
function draw() {
  const responses = files.map(({ response }) => response).filter(Boolean);
  const both = files.length === MAX_FILES && responses.length === MAX_FILES;
  tabs = both ? pairsOf(...responses) : responses.length ? tabsOf(responses[0]) : [];
  if (both)
    showNotices(
      tabs.length
        ? []
        : [
            [
              'warn',
              `These files have no sample type in common. A: ${kinds(responses[0])}; B: ${kinds(responses[1])}. Remove one to view the other.`,
            ],
          ],
    );
  const { values } = state;
  const chosen = tabs.findIndex(({ label }) => label === values.tab);
  tab = tabs[chosen < 0 ? firstTab(tabs) : chosen] ?? null;
  drawTabs();
  updateLinks();
  $('single').hidden = !tab || both;
  $('compare').hidden = !tab || !both;
  if (!tab) panel.show(null);
  else if (both) showPair(tab);
  else showOne(tab);
}

const kinds = (response) => [...new Set(tabsOf(response).map(({ label }) => label))].slice(0, 8).join(', ');

function showOne({ graph, unit }) {
  const decoded = decode(graph);
  const { file, response } = files.find((upload) => upload.response);
  flame.show(decoded, { unit, title: file.name });
  const rows = functions(decoded);
  table.show(rows, graph.total, unit);
  panel.show({ graph: decoded, unit, sides: [sideOf(graph)], initial: () => rows[0]?.name ?? '' });
  $('single-total').textContent = `${quantity(graph.total, unit)} in ${formatCount(graph.samples, 'unique stack')}`;
  search(state.values.q);
  showOrder(file, response.may_have_times);
}

/** Show a file as a flame graph or as a flame chart. */
async function showOrder(file, hasTimes) {
  const order = hasTimes && state.values.order === 'time' ? 'time' : '';
  $('orders').hidden = !hasTimes;
  for (const button of $('orders').children) button.ariaPressed = String(button.value === order);
  $('single').dataset.order = order;
  $('time-order').hidden = !order;
  times = null;
  if (!order) return;
  try {
    const view = await timeOrder();
    if ($('time-order').hidden) return;
    times = view;
    $('back').disabled = false;
    view.search(state.values.q);
    view.show(file);
  } catch (error) {
    showNotices([failure('Could not open the view', error)]);
  }
}

function showPair({ graphs, unit }) {
  const graph = joinGraphs(decode(graphs[0]), decode(graphs[1]));
  compare.set(Object.fromEntries(Object.keys(VIEW_DEFAULTS).map((name) => [name, state.values[name]])));
  compare.show({ graph, unit, sides: graphs.map(sideOf), rows: functionRows(functions(graph)) });
}

function drawTabs() {
  $('tabs').hidden = tabs.length < 2;
  const choose = (picked) => {
    state.set({ tab: picked.label, q: '' });
    draw();
    $('tabs').querySelector('[aria-selected="true"]').focus();
  };
  $('tabs').replaceChildren(
    ...tabs.map((candidate) =>
      element(
        'button',
        {
          role: 'tab',
          title: candidate.type,
          'aria-selected': candidate === tab,
          tabindex: candidate === tab ? '0' : '-1',
          onclick: () => choose(candidate),
          onkeydown: (event) =>
            step(event, [...$('tabs').children], ['ArrowRight', 'ArrowLeft'], (button) => button.click()),
        },
        candidate.label,
        ' ',
        element('span', { class: 'dim' }, quantity(candidate.total, candidate.unit)),
      ),
    ),
  );
}

function openSaveDialog(upload) {
  const form = $('save-form');
  $('save-file').textContent = upload.file.name;
  form.elements.service_name.value = serviceNameOf(upload.file.name);
  form.onsubmit = () => {
    save(upload, form.elements.service_name.value, form.elements.now.checked);
  };
  $('save').showModal();
}

async function save(upload, service, now) {
  try {
    const parameters = { ...hints(), service_name: service, time: now ? 'now' : '' };
    // The key deduplicates a retry after an error.
    upload.uploadKey ??= crypto.getRandomValues(new Uint32Array(4)).join('-');
    const headers = { 'Content-Type': 'application/octet-stream', 'Idempotency-Key': upload.uploadKey };
    const response = await sendJson('POST', '/api/v1/upload', { parameters, body: upload.file, headers });
    const count = response.stored.reduce((sum, { profile_ids: ids }) => sum + ids.length, 0);
    // The page already shows the notes about the file. The others say what was not stored.
    const omissions = response.notes.filter((note) => !upload.response.notes.includes(note));
    const rejections = [...new Set(response.rejected.map(rejectionText)), ...omissions];
    const types = omissions.length && count ? await storedTypes(service, response.stored) : null;
    upload.saved = { service, stored: response.stored, types };
    upload.link = count ? element('a', { class: 'button' }, 'Open in Explore') : null;
    const text = [`Saved ${formatCount(count, 'profile')} to ${service}.`, ...rejections].join(' ');
    upload.notice = noticeElement([rejections.length ? 'warn' : 'ok', text, upload.link], { role: 'status' });
  } catch (error) {
    error.message = rejectionText(error);
    upload.notice = noticeElement(failure('Could not save the file', error), ALERT);
  }
  drawFiles();
  updateLinks();
}

/** The profile types that a service has at the times of a saved file, or null if they cannot be read. */
async function storedTypes(service, stored) {
  const timesMs = stored.map((entry) => entry.time_ms);
  const parameters = {
    query: formatSelector([{ name: 'service_name', op: '=', value: service }]),
    from: Math.min(...timesMs),
    until: Math.max(...timesMs) + 1,
  };
  const response = await getJson('/api/v1/labels/__profile_type__/values', { parameters }).catch(() => null);
  return response?.names ?? null;
}

const rejectionText = ({ reason, message }) =>
  reason === 'not_in_ingestion_window' ? `${message}. ${TIME_ADVICE}` : message;

/** Point the link of each saved file at its profile that is on the screen, or else at one that was stored. */
function updateLinks() {
  for (const { link, saved, response } of files.filter((upload) => upload.link)) {
    const stored = response.profiles.filter((profile) => saved.types?.includes(profile.profile_type));
    const profiles = stored.length ? stored : response.profiles;
    const shown = (tab?.graphs ?? [tab?.graph]).find((graph) => profiles.includes(graph));
    const values = exploreState(shown ?? profiles[firstTab(tabsOf({ profiles }))], profiles, saved);
    link.href = withParameters($('pages').dataset.explore, { ...values, q: state.values.q, tenant: tenant() });
  }
}

async function readLimit() {
  const { limits } = await getJson('/api/v1/limits').catch(() => ({ limits: [] }));
  const most = Number(limits.find(({ name }) => name === 'max_profile_size_bytes')?.in_force);
  if (!most) return;
  maxBytes = most * Number($('pages').dataset.textFactor);
  $('max-size').textContent = `Maximum file size: ${quantity(maxBytes, 'bytes')}.`;
}

$('choose').addEventListener('click', () => $('picker').click());
$('picker').addEventListener('change', () => {
  addFiles($('picker').files);
  $('picker').value = '';
});
$('search').addEventListener('input', () => search($('search').value));
$('swap').addEventListener('click', () => {
  files.reverse();
  drawFiles();
  draw();
});
$('back').addEventListener('click', () => (times ?? flame).undo());
for (const button of $('orders').children)
  button.addEventListener('click', () => {
    state.set({ order: button.value });
    draw();
  });
for (const name of ['kind', 'rate'])
  $(name).addEventListener('change', () => {
    const wrong = noCount($('rate').value);
    if (wrong) {
      showFieldError($('rate'), wrong);
      return;
    }
    files = files.map(({ file }) => ({ file, response: null, error: null }));
    read();
  });
$('save-cancel').addEventListener('click', () => $('save').close());
addEventListener('paste', (event) => {
  if (event.target.closest('input, textarea')) return;
  const text = event.clipboardData.getData('text/plain');
  if (event.clipboardData.files.length) addFiles(event.clipboardData.files);
  else if (text) addFiles([new File([text], 'pasted text')]);
});
for (const kind of ['dragenter', 'dragover'])
  addEventListener(kind, (event) => {
    event.preventDefault();
    $('drop').classList.add('over');
  });
for (const kind of ['dragleave', 'drop'])
  addEventListener(kind, (/** @type {DragEvent} */ event) => {
    event.preventDefault();
    if (kind === 'drop' || !event.relatedTarget) $('drop').classList.remove('over');
  });
addEventListener('drop', (event) => addFiles(event.dataTransfer.files));
searchBySlash();
explainWidth($('flame'));
readLimit();
