/** Starts the lifecycle test from its TypeScript sources. */
import { mkdirSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { switchToShippedNode } from '../../scripts/executable/node.mjs'

await switchToShippedNode()
const here = dirname(fileURLToPath(import.meta.url))
// The bundle is as deep in the clone as its sources, so that relative paths lead to the same files.
const outfile = join(here, '..', '..', 'node_modules', '.cache', `lifecycle-${process.pid}.mjs`)
mkdirSync(dirname(outfile), { recursive: true })
process.on('exit', () => rmSync(outfile, { force: true }))
await build({
  entryPoints: [join(here, 'cli.ts')],
  outfile,
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node20.19',
  packages: 'external',
  logLevel: 'warning',
})
await import(outfile)
