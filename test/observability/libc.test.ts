import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'
import { expect, test } from 'vitest'
import { ROOT } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

/**
 * Frees all but each hundredth of many buffers, and prints how many bytes trimming then returns to
 * the system.
 */
const FRAGMENTS = `
  import { setTimeout } from 'node:timers/promises'
  import { trimNativeHeap } from '../../src/observability/libc.js'
  async function main() {
    await trimNativeHeap()
    globalThis.kept = Array.from({ length: 2000 }, () => Buffer.alloc(32 * 1024, 1))
    globalThis.kept = globalThis.kept.filter((_, at) => at % 100 === 99)
    for (const _ of [1, 2]) await setTimeout(100).then(() => globalThis.gc())
    const before = process.memoryUsage.rss()
    await trimNativeHeap()
    console.log(before - process.memoryUsage.rss())
  }
  main()`

test('libc: trimming returns the free pages between buffers that are still in use', ({ skip }) => {
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
  skip(header.glibcVersionRuntime === undefined, 'needs glibc')
  const outfile = join(tempDir(), 'fragments.cjs')
  const stdin = { contents: FRAGMENTS, resolveDir: fileURLToPath(new URL('.', import.meta.url)) }
  const supported = { 'dynamic-import': false }
  buildSync({ stdin, outfile, bundle: true, platform: 'node', external: ['koffi'], supported })
  const env = { NODE_PATH: join(ROOT, 'node_modules') }
  const child = spawnSync(process.execPath, ['--expose-gc', outfile], { env, encoding: 'utf8' })
  expect(Number(child.stdout), child.stderr).toBeGreaterThan(50e6)
})
