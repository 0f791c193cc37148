// Finds the ingesters of a tenant or a series and highlights them on the ring. The search is in the URL.
import { $, terms } from '../../lib/dom.js';
import { formatCount } from '../../lib/format.js';
import { whoAmI } from '../../lib/identity.js';
import { Loader } from '../../lib/loader.js';
import { showNotices } from '../../lib/notices.js';
import { MAX_LISTED, getJson } from '../../lib/requests.js';
import { seriesText } from '../../lib/series_text.js';
import { tenant } from '../../lib/urls.js';

const MAX_SUGGESTED = 200;
const names = (list) => (list.length ? list.join(', ') : 'none');

/** The search form below the ring. `onchange()` is called when the result changes. */
export class Lookup {
  shard = null;
  owners = null;
  key = '';

  constructor(state, onchange) {
    this.state = state;
    this.onchange = onchange;
    this.loader = new Loader($('lookup-result'));
    $('lookup').addEventListener('submit', (event) => {
      event.preventDefault();
      this.submitSearch();
    });
    $('lookup-clear').addEventListener('click', () => {
      state.set({ shard: '', series: '' });
      this.restore();
    });
    $('lookup-series').addEventListener('focus', () => this.suggest(), { once: true });
    this.restore(false);
    suggestTenants().catch(() => {}); // names can be typed as well
  }

  /** Restore the search from the URL. */
  restore(again = true) {
    $('lookup-tenant').value = this.state.values.shard;
    $('lookup-series').value = this.state.values.series;
    this.key = '';
    if (again) this.refresh(null);
  }

  submitSearch() {
    this.state.set({ shard: $('lookup-tenant').value.trim(), series: $('lookup-series').value.trim() });
    this.key = '';
    this.refresh(null);
  }

  /** Repeat the lookup if the ring's revision or the health of its members changed. */
  async refresh(ring) {
    const { shard, series } = this.state.values;
    const key = JSON.stringify([
      shard,
      series,
      ring && [ring.revision, ring.instances.map((instance) => instance.healthy)],
    ]);
    if (key === this.key) return;
    this.key = key;
    $('lookup-clear').hidden = !shard && !series;
    if (!shard && !series) {
      this.loader.cancel();
      this.found(null, null, []);
      return;
    }
    const path = series ? '/api/v1/ring/owners' : '/api/v1/ring/shard';
    const parameters = { tenant: shard || tenant() || 'anonymous', labels: series };
    try {
      const response = await this.loader.run((signal) => getJson(path, { parameters, signal }));
      if (response) this.found(series ? response.shard : response, series ? response : null, []);
    } catch (error) {
      this.found(null, null, [['bad', error.message]]);
      if (error.isTransient) this.key = ''; // retried with the next refresh
    }
  }

  found(shard, owners, notices) {
    this.shard = shard;
    this.owners = owners;
    showNotices(
      owners?.why_not ? [['bad', `Pushes to this series are currently rejected: ${owners.why_not}`]] : notices,
      $('lookup-notices'),
    );
    $('lookup-result').replaceChildren(
      ...terms([...(owners ? ownerTerms(owners) : []), ...(shard ? shardTerms(shard) : [])]),
    );
    this.onchange();
  }

  /** Ids to show while the others fade; null = all. */
  get highlighted() {
    if (this.owners) return new Set([...this.owners.instances, ...this.owners.absent]);
    return this.shard && this.shard.size > 0 ? new Set(this.shard.members) : null;
  }

  /** The token of the series; null = none. */
  get needle() {
    return this.owners ? this.owners.token : null;
  }

  /** Suggest the series of the last hour that the user may see. */
  async suggest() {
    const whose = $('lookup-tenant').value.trim();
    try {
      const { series } = await getJson('/api/v1/series', {
        parameters: { limit: MAX_LISTED },
        headers: whose ? { 'X-Scope-OrgID': whose } : {},
      });
      const texts = new Set(series.map(seriesText));
      $('lookup-known').replaceChildren(...[...texts].slice(0, MAX_SUGGESTED).map((text) => new Option(text)));
    } catch {
      /* it can be typed as well */
    }
  }
}

function ownerTerms({ token, instances, absent, max_errors: errors, why_not: rejection }) {
  const stored = ['Stored by', `${names(instances)}; tolerates ${formatCount(errors, 'failure')}`];
  return [
    ['Token', token],
    ...(rejection ? [] : [stored]),
    ...(absent.length ? [['Unavailable', `${names(absent)}; pushes wait in the queue`]] : []),
  ];
}

const shardTerms = ({ tenant: whose, size, members, reasons }) => [
  [
    $('lookup-tenant').parentElement.hidden ? 'Shard' : `Shard of ${whose}`,
    size > 0 ? `${formatCount(members.length, 'ingester')}: ${names(members)}` : 'all ingesters',
  ],
  ['Reason', reasons.join(' ')],
];

async function suggestTenants() {
  const { grants } = await whoAmI();
  $('lookup-tenants').replaceChildren(...grants.map((grant) => new Option(grant.tenant)));
}
