// lazy: the host of a node and its ports.
import { html } from '../lib/html.js';

/** @import { Node, Ports as PortNumbers, View } from '../data/types.js' */

/** @type {[string, keyof PortNumbers][]} */
const kinds = [['Kafka', 'kafkaPort'], ['internal Kafka', 'kafkaInternalPort'], ['text', 'port'], ['HTTP', 'httpPort'], ['peer', 'peerPort']];

/**
 * Shows the ports on which a node listens, and those that it will have after its next restart.
 * @param {{node: Node}} props
 * @returns {View}
 */
export function Ports({ node: { spec, status } }) {
  /** @type {(name: string, now: string | number, wanted?: number) => View} */
  const entry = (name, now, wanted) => html`<div><dt>${name}</dt><dd><code>${now}</code>${wanted && wanted !== now && html` <span class="tone-busy">${wanted} after a restart</span>`}</dd></div>`;
  return html`<dl class="ports">
    ${entry('host', spec.host)}
    ${kinds.filter(([, key]) => spec[key]).map(([name, key]) => entry(`${name} port`, status?.ports?.[key] ?? spec[key] ?? 0, spec[key]))}
    ${spec.kafkaAdvertise && entry('advertised to Kafka clients', spec.kafkaAdvertise)}
  </dl>`;
}
