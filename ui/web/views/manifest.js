// lazy: the manifest of an object in YAML.
import { html, useEffect, useState } from '../lib/html.js';
import { getText, objectPath, yamlType } from '../data/api.js';
import { clusterName } from '../data/objects.js';
import { Copy } from './copy.js';
import { Dialog } from './dialog.js';

// ManifestButton opens the manifest of an object. kind is nodes or topics.
export function ManifestButton({ kind, name }) {
  const [open, setOpen] = useState(false);
  return html`<button class="small" onClick=${() => setOpen(true)}>Manifest</button>
    ${open && html`<${Manifest} kind=${kind} name=${name} close=${() => setOpen(false)} />`}`;
}

// Manifest is the dialog without the button.
function Manifest({ kind, name, close }) {
  const [{ yaml, error }, setAnswer] = useState({});
  useEffect(() => {
    const stop = new AbortController();
    getText(objectPath(kind, name, { cluster: clusterName.peek() }), { accept: yamlType, signal: stop.signal }).then(
      (yaml) => setAnswer({ yaml }),
      (error) => stop.signal.aborted || setAnswer({ error }),
    );
    return () => stop.abort();
  }, [kind, name]);
  return html`<${Dialog} label=${`Manifest of ${name}`} onClose=${close}><div class="manifest">
    <h2>Manifest of ${name}</h2>
    ${error ? html`<p class="refusal" role="alert"><span>${error.message}</span></p>` : html`<pre tabindex="0" aria-label="Manifest" aria-busy=${!yaml}>${yaml ?? 'Loading…'}</pre>`}
    <p class="buttons">${yaml && html`<${Copy} word="Copy" text=${() => yaml} />`}<button onClick=${close}>Close</button></p>
  </div><//>`;
}
