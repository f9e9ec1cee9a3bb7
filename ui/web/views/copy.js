// A button that copies a text.
import { html, useState } from '../lib/html.js';

// Copy is a button that copies text() to the clipboard and shows whether that worked. Browsers
// block copying if the page was loaded from another machine without HTTPS.
export function Copy({ word, text }) {
  const [done, setDone] = useState('');
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text());
      setDone('Copied');
    } catch {
      setDone('Blocked by the browser');
    }
    setTimeout(() => setDone(''), 2000);
  };
  return html`<button type="button" class="small copy" onClick=${copy}><span role="status">${done || word}</span></button>`;
}
