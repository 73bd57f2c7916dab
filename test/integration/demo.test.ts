// @module-tag slow
/** `demo`: as a newcomer runs it, in a process of its own. */
import { once } from 'node:events'
import { existsSync, readdirSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { expect, test } from 'vitest'
import { isAlive } from '../../src/base/index.js'
import { readApiFile } from '../../src/client/index.js'
import { runCli, spawnCli } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

/** Starts the demo, and resolves with its events up to the first one that `isLast` accepts. */
async function startDemo(isLast: (event: Record<string, string>) => boolean) {
  const temp = tempDir()
  // The user's own settings must not reach the peers.
  const env = { TMPDIR: temp, DPS_NODE_MODE: 'local_only' }
  const demo = spawnCli(['demo', '--json'], { env })
  let log = ''
  demo.stderr!.on('data', (text) => {
    log += text
  })
  const ended = once(demo, 'exit')
  const events = []
  for await (const line of createInterface({ input: demo.stdout! })) {
    events.push(JSON.parse(line))
    if (isLast(events.at(-1))) return { demo, ended, events, temp }
  }
  throw new Error(`it ended: ${log}`)
}

test('demo: the tour shows each part, its peers stay usable, and stopping them ends it', async () => {
  const { demo, ended, events } = await startDemo(({ event }) => event === 'ready')
  const { folder, nodes, login } = events.at(-1)
  const [a, , c] = nodes
  const shown = events.map(({ command = '', output = '', text = '' }) => command + output + text)
  const parts = [
    `findprovs.*${a.peerId}`,
    'Hello from the swarm',
    'is now killed',
    'This file outlives the leader',
    'sealed block',
    'all are intact',
    'signature .* is invalid',
  ]
  expect(shown.join('\n')).toMatch(new RegExp(parts.join('.*'), 's'))
  const pids = nodes.map(({ dataDir }: typeof a) => readApiFile(dataDir)!.pid)
  expect(new Set([...pids, demo.pid]).size).toBe(4)

  const { origin, hash } = new URL(login)
  const session = await fetch(`${origin}/v1/session`, {
    method: 'POST',
    headers: { origin, 'content-type': 'application/json' },
    body: JSON.stringify({ code: hash.replace('#login=', '') }),
  })
  expect(session.status).toBe(204)
  const put = await runCli(['put', '-', '/hello.txt', '--data-dir', a.dataDir], { input: 'hello' })
  expect(put.code, put.stderr).toBe(0)
  const cat = await runCli(['cat', '/hello.txt', '--data-dir', c.dataDir])
  expect(cat.stdout, cat.stderr).toBe('hello')
  for (const { dataDir } of nodes) await runCli(['stop', '--data-dir', dataDir])
  expect(await ended).toEqual([0, null])
  expect(existsSync(folder)).toBe(false)
  expect(pids.filter(isAlive)).toEqual([])
})

test.for(['SIGINT', 'SIGHUP', 'SIGKILL'] as const)(
  'demo: no peer outlives a %s',
  async (signal) => {
    const { demo, ended, events, temp } = await startDemo(({ event }) => event === 'command')
    const { pid } = readApiFile(events.at(-1).command.split(' ').at(-1))!
    demo.kill(signal)
    await ended
    await eventually('the first peer has exited', () => !isAlive(pid))
    if (signal !== 'SIGKILL') expect(readdirSync(temp)).toEqual([])
  },
)
