// The address at which Kafka clients reach the cluster.
import { html } from '../lib/html.js';
import { Copy } from './copy.js';

/** @import { Cluster, View } from '../data/types.js' */

/**
 * Joins a host and a port. An IPv6 address gets brackets.
 * @param {string} host
 * @param {number} port
 * @returns {string}
 */
const hostPort = (host, port) => `${host.includes(':') ? `[${host}]` : host}:${port}`;

/**
 * Shows the value for a Kafka client's bootstrap.servers.
 * @param {{cluster: Cluster}} props
 * @returns {View}
 */
export function KafkaAddress({ cluster }) {
  const servers = (cluster.spec.nodes ?? []).map((n) => n.kafkaAdvertise || hostPort(n.host, n.kafkaPort)).join(',');
  return html`<p class="kafka"><span class="dim">Kafka</span><code title="bootstrap.servers=${servers}">${servers}</code><${Copy} word="Copy" text=${() => servers} /></p>`;
}
