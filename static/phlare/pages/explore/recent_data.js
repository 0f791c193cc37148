// Finds recent data to open a page with. A service is listed if stored data overlaps the range, even if none of its
// profiles are in the range, so this queries its values.
import { getPartial } from '../../lib/requests.js';
import { sortServices } from '../../query/favourites.js';
import { byPreference, queryOf, servicesOf, typesOf } from '../../query/query_data.js';

/**
 * The first service with values in a range, favourites first, and its profile type: `wanted`, or CPU time if any has
 * it.
 * @returns {Promise<?{query: string, type: string}>} null if there is no data
 */
export async function firstWithData(range, favourites, wanted = '') {
  const fetchSeries = async (path, parameters) => (await getPartial(path, { ...range, ...parameters })).series;
  const services = servicesOf(await fetchSeries('/api/v1/series', { labels: 'service_name,__profile_type__' }));
  for (const type of wanted ? [wanted] : byPreference(typesOf(services, '{}'))) {
    const lines = await fetchSeries('/api/v1/timeline', { query: '{}', profile_type: type, group_by: 'service_name' });
    const names = lines.filter(({ values }) => values.some(Boolean)).map(({ labels }) => labels.service_name ?? '');
    if (names.length) return { query: queryOf(sortServices(names, favourites, '')[0]), type };
  }
  return null;
}
