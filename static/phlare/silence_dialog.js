// The dialog that creates a silence in the tenant's Alertmanager, or says what silences need.
import { counted } from './format.js';
import { whoAmI } from './identity.js';
import { labelList } from './label_list.js';
import { $, failure, sendJson, showNotices } from './page.js';
import { serverNow } from './server_clock.js';
import { UNITS } from './time_range.js';

const DEFAULT_AUTHOR = 'anonymous'; // without access control
const DEFAULT_COMMENT = 'Created on the alerts page';

export class SilenceDialog {
  /** `oncreated(untilMs)` is called after Alertmanager has accepted a silence. */
  constructor(oncreated) {
    this.oncreated = oncreated;
    $('silence-cancel').addEventListener('click', () => $('silence').close());
    $('silence-form').addEventListener('submit', (event) => { event.preventDefault(); this.create(); });
  }

  /** Open the dialog for the alerts with `labels`. `alerts` and `receivers` are the page's current responses. */
  open(labels, { groups, silences_problem: problem }, receivers) {
    this.labels = labels;
    const matches = (own) => Object.entries(labels).every(([name, value]) => own[name] === value);
    const count = groups.flatMap((group) => group.alerts.filter((one) => matches({ ...group.labels, ...one.labels }))).length;
    const others = receivers.filter(({ name, kind }) => kind !== 'release-webhook' && name !== 'own-alertmanager').map(({ name }) => name);
    $('silence-form').reset();
    $('silence-title').textContent = `Silence ${labels.alertname}`;
    $('silence-scope').textContent = `Applies to all alerts with these labels, currently ${counted(count, 'alert')}:`;
    $('silence-labels').replaceChildren(labelList(labels));
    $('silence-fields').hidden = $('silence-create').hidden = Boolean(problem);
    const unaffected = others.length ? [['info', `The silence does not apply to these receivers: ${others.join(', ')}.`]] : [];
    showNotices(problem ? [['warn', problem]] : unaffected, $('silence-notices'));
    $('silence').showModal();
  }

  async create() {
    const now = serverNow(), until = now + $('silence-hours').value * UNITS.h;
    $('silence-create').disabled = true;
    try {
      const body = JSON.stringify({
        matchers: Object.entries(this.labels).map(([name, value]) => ({ name, value, isRegex: false, isEqual: true })),
        startsAt: new Date(now - UNITS.m), // Alertmanager moves a past start to the present; a future one would be pending
        endsAt: new Date(until),
        createdBy: (await whoAmI()).name || DEFAULT_AUTHOR,
        comment: $('silence-comment').value.trim() || DEFAULT_COMMENT,
      });
      await sendJson('POST', '/alertmanager/api/v2/silences', { body, headers: { 'Content-Type': 'application/json' } });
      $('silence').close();
      this.oncreated(until);
    } catch (error) { showNotices([failure('Could not create the silence', error)], $('silence-notices')); }
    $('silence-create').disabled = false;
  }
}
