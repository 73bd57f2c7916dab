import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { expect, test } from 'vitest'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))

test('the code that a command loads to call a node includes neither the server nor the streaming client', async () => {
  const { metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: ['src/client/index.ts'],
    outdir: 'dist',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    metafile: true,
    write: false,
  })
  const loaded = new Set<string>()
  const follow = (path: string) => {
    const output = metafile.outputs[path]
    if (loaded.has(path)) return
    loaded.add(path)
    for (const input of Object.keys(output?.inputs ?? {})) loaded.add(input)
    for (const { path: next, kind } of output?.imports ?? []) {
      if (kind === 'import-statement') follow(next)
    }
  }
  follow('dist/index.js')
  expect(loaded).toContain('src/client/client.ts')
  for (const absent of ['src/gateway/server.ts', '@connectrpc/connect-node', 'prom-client']) {
    expect(loaded).not.toContain(absent)
  }
})
