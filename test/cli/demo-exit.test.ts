/** The end of `demo` after the user has stopped its peers. */
import { spawn } from 'node:child_process'
import { expect, test, vi } from 'vitest'
import { isAlive } from '../../src/base/index.js'
import { untilPeersExit } from '../../src/cli/demo/demo.js'
import { cleanUp } from '../support/temp.js'

test('demo: waits for a peer that has released its data directory, but has not exited', async () => {
  const peer = spawn(process.execPath, ['-e', 'process.stdin.resume()'])
  cleanUp(() => void peer.kill())
  // It exits only after a whole poll has seen its data directory unused.
  const pidOf = vi
    .fn(async (): Promise<number | undefined> => void peer.kill())
    .mockResolvedValueOnce(peer.pid)
    .mockResolvedValueOnce(undefined)
  const sandbox = { peers: [{} as never], pidOf }
  await untilPeersExit(sandbox, async () => {}, new AbortController().signal)
  expect(isAlive(peer.pid!)).toBe(false)
})
