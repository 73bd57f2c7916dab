/** Starts the fuzzer's command from its TypeScript sources. */
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { switchToShippedNode } from '../../scripts/executable/node.mjs'

await switchToShippedNode()
const here = dirname(fileURLToPath(import.meta.url))
const out = join(here, '..', '..', 'dist', 'fuzz')
await build({
  entryPoints: [join(here, 'cli.ts'), join(here, 'attacker.ts')],
  outdir: out,
  outExtension: { '.js': '.mjs' },
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node20.19',
  // libp2p is bundled, as looking its files up takes half a minute on a busy machine.
  external: ['level', 'classic-level'],
  // Bundled CommonJS packages call `require` for Node's own modules.
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'\nconst require = requireFrom(import.meta.url)",
  },
  logLevel: 'warning',
})
await import(join(out, 'cli.mjs'))
