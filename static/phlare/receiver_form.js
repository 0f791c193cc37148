// The message format in the form for a new receiver. The server reads it from the start of the URL.

import { $, element } from './page.js';

// A pasted URL preselects the first format whose pattern it matches.
const FORMATS = [
  { name: 'Webhook', prefix: '', hint: 'An incoming webhook of Slack, Mattermost, Rocket.Chat or Discord (append /slack), or any URL that accepts Alertmanager\'s JSON.' },
  { name: 'Microsoft Teams', prefix: 'teams+', pattern: /^teams\+|^https:\/\/[^/]+\.(logic\.azure|api\.powerplatform)\.com[:/]/, hint: 'The URL of a workflow that posts when a webhook request is received.' },
  { name: 'Google Chat', prefix: 'googlechat+', pattern: /^googlechat\+|^https:\/\/chat\.googleapis\.com\//, hint: 'The URL of a space\'s webhook.' },
  { name: 'Telegram', prefix: 'telegram+', pattern: /^telegram\+|^https:\/\/api\.telegram\.org\//, hint: 'Write https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID.' },
  { name: 'ntfy', prefix: 'ntfy+', pattern: /^ntfy\+|^https?:\/\/([^/]*@)?ntfy\.[^?]*$/, hint: 'Write https://ntfy.sh/TOPIC, or https://:TOKEN@host/TOPIC.' },
  { name: 'PagerDuty', prefix: 'pagerduty+', pattern: /^pagerduty\+|^https:\/\/events\.(eu\.)?pagerduty\.com\/v2\//, hint: 'Write https://events.pagerduty.com/v2/enqueue?routing_key=KEY.' },
  { name: 'E-mail', prefix: '', pattern: /^smtps?:/, hint: 'Write smtp://user:password@host:587?from=ADDRESS&to=ADDRESS.' },
];

export function resetReceiverForm() {
  const [url, select] = [$('receiver-url'), $('receiver-format')];
  let chosen = 0;
  const show = (index) => {
    select.selectedIndex = index;
    $('receiver-hint').textContent = FORMATS[index].hint;
  };
  $('receiver-form').reset();
  select.replaceChildren(...FORMATS.map(({ name }) => element('option', {}, name)));
  select.onchange = () => {
    chosen = select.selectedIndex;
    show(chosen);
  };
  url.oninput = () => {
    const matched = FORMATS.findIndex(({ pattern }) => pattern?.test(url.value));
    show(matched < 0 ? chosen : matched);
  };
  show(chosen);
}

export function receiverUrl() {
  const url = $('receiver-url').value;
  return /^https?:/i.test(url) ? FORMATS[$('receiver-format').selectedIndex].prefix + url : url;
}
