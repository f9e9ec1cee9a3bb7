import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  { rules: { eqeqeq: ['error', 'smart'], 'no-var': 'error', 'prefer-const': 'error' } },
  // Tests run in Node.js, and some of them send functions to a browser.
  { languageOptions: { globals: globals.browser } },
  { ignores: ['ui/web/**'], languageOptions: { globals: globals.node } },
];
