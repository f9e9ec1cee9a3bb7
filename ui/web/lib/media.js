// Tells views whether the window is narrow, for those that then show their parts in another order.
// They reorder the parts in the document, not only on the screen, so that the keyboard and screen
// readers follow the visible order.
import { signal } from './html.js';

const narrow = matchMedia('(max-width: 1000px)');

// oneColumn is true if the window is so narrow that the parts of a view are shown below each other.
// app.css switches to one column at the same width.
export const oneColumn = signal(narrow.matches);
narrow.addEventListener('change', () => (oneColumn.value = narrow.matches));
