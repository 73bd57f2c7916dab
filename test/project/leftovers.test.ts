import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { endsWithTest, eventually, tempDir } from '../support/temp.js'

describe.runIf(process.platform === 'linux')('leftovers', () => {
  const left = { folder: '', pid: '' }
  /** A zombie has no arguments. */
  const runs = (pid: string) =>
    existsSync(`/proc/${pid}`) && readFileSync(`/proc/${pid}/cmdline`).length > 0

  test('leftovers: a test leaves an orphaned process in its own session', async () => {
    left.folder = tempDir()
    const script = `const options = { detached: true, stdio: 'ignore' }
      const child = child_process.spawn(process.execPath, ['-e', 'setTimeout(() => {}, 600000)'], options)
      child.unref()
      process.stdout.write(String(child.pid))`
    const env = { ...process.env, ...endsWithTest() }
    left.pid = execFileSync(process.execPath, ['-e', script], { env, encoding: 'utf8' })
    await eventually('it runs', () => runs(left.pid))
  })

  test('leftovers: the process and its folder are gone before the next test', ({ skip }) => {
    if (left.pid === '') skip('it needs the test before it')
    expect([runs(left.pid), existsSync(left.folder)]).toEqual([false, false])
  })
})
