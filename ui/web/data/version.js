// Whether the controller has another version of this page than the open one. This is checked after
// each lost connection.
import { effect, signal } from '../lib/html.js';
import { outage } from './link.js';

const mine = document.querySelector('meta[name=wiber-version]').content;

export const newer = signal(false);

let lost = false;
effect(() => {
  if (outage.value) {
    lost = true;
    return;
  }
  if (!lost) return;
  lost = false;
  fetch('/')
    .then((r) => r.text())
    .then((text) => {
      const version = /name="wiber-version" content="([^"]*)"/.exec(text);
      newer.value = !!version && version[1] !== mine;
    })
    .catch(() => {}); // a lost connection is already reported through outage
});
