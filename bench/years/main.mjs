/** `npm run years`: bundles `run.ts`, and runs it. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { switchToShippedNode } from '../../scripts/executable/node.mjs'

await switchToShippedNode()
const at = (path) => fileURLToPath(new URL(path, import.meta.url))
const outfile = at('../../dist/bench/years.mjs')
/**
 * With its real size, the Raft log would be compacted once in the run, and its growth would hide
 * any other in the heap.
 */
const smallRaftLog = {
  name: 'small-raft-log',
  setup: (bundler) =>
    bundler.onLoad({ filter: /raft.runner.parts\.ts$/ }, ({ path }) => ({
      // If this no longer matches, the run fails its check of the Raft log.
      contents: readFileSync(path, 'utf8').replace(/(const KEEP_LOG_BYTES =).*/, '$1 64 * 1024'),
      loader: 'ts',
    })),
}
await build({
  entryPoints: [at('run.ts')],
  outfile,
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node20.19',
  packages: 'external',
  plugins: [smallRaftLog],
  logLevel: 'warning',
})
// Three nodes share the heap.
const flags = [
  '--heap-growing-percent=70',
  '--max-semi-space-size=48',
  '--single-threaded-gc',
  ...process.execArgv,
]
const { status } = spawnSync(process.execPath, [...flags, outfile, ...process.argv.slice(2)], {
  stdio: 'inherit',
  // As in a service.
  env: { UV_THREADPOOL_SIZE: '16', MALLOC_ARENA_MAX: '2', ...process.env },
})
process.exit(status ?? 1)
