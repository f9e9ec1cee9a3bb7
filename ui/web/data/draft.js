// lazy: the manifest of a cluster while the user edits it, and the requests that plan and apply it.
import { signal } from '../lib/html.js';
import { merge } from '../lib/diff.js';
import { apiPath, getText, objectPath, post, put, send, yamlType } from './api.js';

/** @import { Cluster, Failure, ObjectPlan, Signal } from './types.js' */

/**
 * A stored version of a manifest.
 * @typedef {object} Version
 * @property {string} text the YAML without the fields that only the controller writes
 * @property {{uid?: string, resourceVersion?: string, generation?: number}} identity
 */

/**
 * The controller's answer to the question what a text would do.
 * @typedef {{text: string, base: string, object: Cluster, plan: ObjectPlan}} Review
 */

const serverFields = /^ {2}(uid|generation|resourceVersion|creationTimestamp): .*\n/gm;
const serverAnnotations = /^ {4}wiber\.dev\/(restarted-at|paused|rolled-back|layout): .*\n/gm;

/**
 * Splits the YAML that the controller has written for a cluster.
 * @param {string} yaml
 * @returns {Version}
 */
function versionOf(yaml) {
  const block = (/** @type {string} */ name) => new RegExp(`^${name}:.*\\n(?:(?: .*)?\\n)*`, 'm');
  const metadata = block('metadata').exec(yaml)?.[0] ?? '';
  const field = (/** @type {string} */ name) => new RegExp(`^ {2}${name}: "?([^"\\n]*)`, 'm').exec(metadata)?.[1];
  const own = metadata.replace(serverFields, '').replace(serverAnnotations, '').replace(/^ {2}annotations:\n(?! {4})/m, '');
  return {
    text: yaml.replace(metadata, () => own).replace(block('status'), ''),
    identity: { uid: field('uid'), resourceVersion: field('resourceVersion'), generation: Number(field('generation')) },
  };
}

/** Draft is the editor's state for one cluster. It outlives the view, so that no edit is lost. */
export class Draft {
  /** @type {Signal<string>} what the user sees and edits */
  text = signal('');
  /** @type {Signal<string>} the stored text that the edits began with */
  base = signal('');
  /** @type {Signal<Version | null>} null before the first response */
  latest = signal(null);
  /** @type {Signal<Failure | null>} why the manifest cannot be read */
  unread = signal(null);
  /** @type {Signal<Review | null>} */
  #review = signal(null);
  #loads = 0;

  /** @param {string} name the cluster's name */
  constructor(name) {
    this.name = name;
  }

  get edited() {
    return this.text.value !== this.base.value;
  }

  /** Whether the stored manifest has changed since the edits began. */
  get stale() {
    return !!this.latest.value && this.latest.value.text !== this.base.value;
  }

  /** The review of exactly this text, or null. */
  get review() {
    const review = this.#review.value;
    return review?.text === this.text.value && review.base === this.base.value && !this.stale ? review : null;
  }

  /** Reads the stored manifest. It replaces the text only if that loses no edit. */
  async load() {
    const mine = ++this.#loads;
    try {
      const latest = versionOf(await getText(objectPath('clusters', this.name), { accept: yamlType }));
      if (mine !== this.#loads) return;
      this.latest.value = latest;
      this.unread.value = null;
      if (!this.edited || this.text.value === latest.text) this.discard();
    } catch (err) {
      if (mine === this.#loads) this.unread.value = /** @type {Failure} */ (err);
    }
  }

  /** Drops the edits. */
  discard() {
    this.rebase(this.latest.value?.text ?? '');
  }

  /**
   * Returns the edits applied to the stored manifest, or null if both have changed the same lines.
   * @returns {string | null}
   */
  merged() {
    return merge(this.base.value, this.text.value, this.latest.value?.text ?? '');
  }

  /**
   * Continues with a text, as an edit of the stored manifest.
   * @param {string} text
   */
  rebase(text) {
    this.base.value = this.latest.value?.text ?? '';
    this.text.value = text;
  }

  /** Asks what the text would do. The dry run rejects what a plan accepts but the editor cannot apply, such as a second object. */
  async plan() {
    const [text, base] = [this.text.value, this.base.value];
    this.#review.value = null;
    const object = await put(objectPath('clusters', this.name, { dryRun: 'All' }), text, yamlType);
    const { objects } = await post(apiPath('plan', { cluster: this.name }), text, yamlType);
    this.#review.value = { text, base, object, plan: objects[0] };
  }

  /**
   * Stores the reviewed object. The controller refuses it if the cluster has changed since it was read.
   * @param {Review} review
   * @returns {Promise<string[]>} the controller's warnings
   */
  async apply({ text, object }) {
    const { name, labels, annotations } = object.metadata;
    const body = { ...object, metadata: { name, labels, annotations, ...this.latest.value?.identity }, status: undefined };
    try {
      const { warnings } = await send('PUT', objectPath('clusters', this.name), body);
      this.base.value = text; // so that load replaces the text, unless the user has typed since
      return warnings;
    } finally {
      await this.load();
    }
  }
}

/** @type {Map<string, Draft>} */
const drafts = new Map();

/**
 * @param {string} name a cluster's name
 * @returns {Draft}
 */
export function draftOf(name) {
  const draft = drafts.get(name) ?? new Draft(name);
  drafts.set(name, draft);
  return draft;
}

// The browser asks before it closes or reloads a page with edits.
addEventListener('beforeunload', (e) => {
  if ([...drafts.values()].some((d) => d.edited)) e.preventDefault();
});
