/**
 * Builds the web app into `dist/web`, and serves it during development: see
 * docs/internals/hacking.md.
 */
import { join } from 'node:path'
import { defineConfig, type Plugin } from 'vite'

/** Leaves out 33 of React Aria's 34 languages, because the app has only English texts. */
const otherLanguages: Plugin = {
  name: 'other-languages',
  enforce: 'pre',
  load: (id) =>
    /\/intl\/.*\/(?!en-US)[a-z]{2}-[A-Z]{2}\.mjs$/.test(id) ? 'export default {}' : undefined,
}

/** The worker that computes CIDs shares its code with the node. */
const nodeParts: Plugin = {
  name: 'node-parts',
  enforce: 'pre',
  resolveId: (id) =>
    id.startsWith('node:') ? join(import.meta.dirname, 'src/file-id/node-parts.ts') : undefined,
}

export default defineConfig({
  root: import.meta.dirname,
  plugins: [otherLanguages],
  worker: { format: 'es', plugins: () => [nodeParts] },
  build: {
    outDir: '../dist/web',
    emptyOutDir: true,
    target: 'es2022',
    // Keeps all assets in files, because the content security policy forbids `data:` addresses for
    // scripts and styles.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 700,
    rolldownOptions: { checks: { pluginTimings: false } },
  },
  server: {
    host: '127.0.0.1',
    proxy: { '^/(v1|dps\\.api\\.v1)': process.env.DPS_API ?? 'http://127.0.0.1:4180' },
  },
})
