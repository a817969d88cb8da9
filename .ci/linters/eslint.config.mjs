import js from "@eslint/js";
import globals from "globals";

const RUN_BY_NODE = ["**/*.{mjs,cjs}", "**/test.js", "**/*.test.js", "**/tests/**/*.js", "bench/**/*.js"];

export default [
  js.configs.recommended,
  { languageOptions: { globals: globals.browser }, linterOptions: { reportUnusedDisableDirectives: "error" } },
  { files: RUN_BY_NODE, languageOptions: { globals: globals.node } },
];
