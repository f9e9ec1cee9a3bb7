// lazy: the consumer groups of a topic.
import { html } from '../lib/html.js';
import { age, count } from '../lib/format.js';
import { to } from '../lib/router.js';
import { useGroups } from '../data/groups.js';
import { Table } from './table.js';

/** @import { Group, View } from '../data/types.js' */

// All groups are read to find those of one topic, so this is done less often than in their own view.
const every = 3000;

/**
 * Lists the groups that read a topic or have offsets in it, with their lag in that topic.
 * @param {{topic: string}} props
 * @returns {View}
 */
export function TopicGroups({ topic }) {
  const { value, error } = useGroups(every);
  const own = (/** @type {Group} */ g) => g.status.partitions.filter((p) => p.topic === topic);
  const row = (/** @type {Group} */ g) => {
    const partitions = own(g);
    const known = partitions.every((p) => p.lag !== undefined);
    const seconds = Math.max(...partitions.map((p) => p.lagSeconds ?? (p.lag === 0 ? 0 : NaN)));
    return html`<tr key=${g.metadata.name}>
      <th scope="row"><a href=${to('group', g.metadata.name)}>${g.metadata.name}</a></th>
      <td class="n">${count(g.status.members.length)}</td>
      <td class="n">${known ? count(partitions.reduce((sum, p) => sum + (p.lag ?? 0), 0)) : 'unknown'}</td>
      <td class="n">${Number.isNaN(seconds) ? '–' : age(1000 * seconds)}</td>
    </tr>`;
  };
  let empty = value ? 'No consumer group reads this topic.' : 'Loading…';
  if (error) empty = `The groups cannot be read: ${error.message}. Retrying.`;
  return html`<section class="panel topicgroups"><h2>Consumer groups</h2>
    <${Table} label="Consumer groups" columns=${['Group', '#Members', '#Lag', '#Lag time']} rows=${value?.items.filter((g) => own(g).length > 0) ?? []} row=${row} empty=${empty} />
  </section>`;
}
