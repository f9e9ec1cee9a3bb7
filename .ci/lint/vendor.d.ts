// The libraries in ui/web/vendor have no types, and those inferred from minified code are wrong.
declare module 'preact';
declare module 'preact/hooks';
declare module 'htm';
declare module '@preact/signals';
declare module '@preact/signals-core';
declare module 'uplot';
