// The first view: an overview of the cluster and the consoles of all nodes.
import { html, useEffect } from '../lib/html.js';
import { oneColumn } from '../lib/media.js';
import { limited } from '../data/api.js';
import { cluster, condition, nodes, second } from '../data/objects.js';
import { groupsOf, pollStatuses, statuses } from '../data/status.js';
import { KafkaAddress } from './kafka.js';
import { EventsPanel } from './events.js';
import { Consoles, showMoment } from './consoles.js';
import { AdminOnly } from './frame.js';
import { Later } from './later.js';
import { Picture } from './picture.js';
import { Progress } from './progress.js';

// ClusterView shows only the consoles if fill is set.
export function ClusterView({ fill }) {
  useEffect(pollStatuses, []);
  const { name } = cluster.value.metadata;
  second.value;
  const all = nodes.value;
  const said = statuses.value;
  const groups = groupsOf(all, said, cluster.value.spec?.shards || 0);
  const consoles = limited ? html`<${AdminOnly} key="consoles" />` : html`<${Consoles} key="consoles" nodes=${all} groups=${groups} fill=${fill} />`;
  const picture = html`<${Picture} key="picture" nodes=${all} groups=${groups} statuses=${said} />`;
  const events = html`<${EventsPanel} key="events" most=${12} open=${showMoment} />`;
  // In a wide window it takes room from the events, so that the consoles stay in place.
  const scaling = condition(cluster.value, 'Scaling') && html`<${Later} key="scaling" view="scaling" quiet />`;
  return html`<div class=${fill ? 'view cluster fill' : 'view cluster'}>
    <h1 class="sr">Cluster ${name}</h1>
    ${!fill && html`<div class="strip"><${KafkaAddress} cluster=${cluster.value} /><${Progress} cluster=${cluster.value} /></div>`}
    ${fill ? [consoles] : oneColumn.value ? [scaling, consoles, events, picture] : [picture, html`<div key="beside" class="beside">${scaling}${events}</div>`, consoles]}
    ${!fill && html`<${Later} view="shards" quiet nodes=${all} groups=${groups} detailed=${said.size > 0} /><${Later} view="clocks" nodes=${all} statuses=${said} />`}
  </div>`;
}
