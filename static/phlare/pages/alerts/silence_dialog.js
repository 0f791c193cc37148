// The dialog that creates a silence.
import { openForm, postJson } from '../../controls/form_dialog.js';
import { labelList } from '../../controls/label_list.js';
import { $ } from '../../lib/dom.js';
import { formatCount } from '../../lib/format.js';

/**
 * Open the dialog for the alerts with `labels`, given the page's current responses. `oncreated` gets the new silence.
 */
export function openSilenceDialog(labels, { groups, silences_problem: problem }, receivers, oncreated) {
  const matches = (own) => Object.entries(labels).every(([name, value]) => own[name] === value);
  const count = groups.flatMap((group) =>
    group.alerts.filter((alert) => matches({ ...group.labels, ...alert.labels })),
  ).length;
  const external = receivers
    .filter(({ name, kind }) => kind === 'alertmanager' && name !== 'own-alertmanager')
    .map(({ address }) => address);
  const notices = [
    problem && ['warn', problem],
    external.length && [
      'info',
      `The Alertmanager at ${external.join(', ')} still gets these alerts: silence them there too.`,
    ],
  ];
  $('silence-form').reset();
  $('silence-title').textContent = `Silence ${labels.alertname}`;
  $('silence-scope').textContent =
    labels.alertname === 'Incident' && !count
      ? 'Mutes the incidents that this service causes:'
      : `Mutes all alerts with these labels, currently ${formatCount(count, 'alert')}:`;
  $('silence-labels').replaceChildren(labelList(labels));
  openForm(
    'silence',
    'Could not create the silence',
    async () => {
      const response = await postJson('/api/v1/silences', {
        labels,
        duration: $('silence-duration').value,
        comment: $('silence-comment').value,
      });
      oncreated(await response.json());
    },
    notices.filter(Boolean),
  );
}
