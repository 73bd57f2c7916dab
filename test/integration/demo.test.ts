// @module-tag full
/** `demo`: as a newcomer runs it, in a process of its own. */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { expect, test } from 'vitest'
import { runCli, spawnCli } from '../support/processes.js'

test('demo: the printed commands work, and Ctrl-C deletes everything', async () => {
  const demo = spawnCli(['demo', '--json'])
  let log = ''
  demo.stderr!.on('data', (text) => {
    log += text
  })
  const ended = once(demo, 'exit')
  const ready = once(demo.stdout!, 'data')
  await Promise.race([ready, ended.then(() => Promise.reject(new Error(`it ended: ${log}`)))])
  const { folder, nodes } = JSON.parse(String((await ready)[0]))
  expect(nodes.map(({ name }: { name: string }) => name)).toEqual(['a', 'b', 'c'])
  const [a, , c] = nodes
  const put = await runCli(['put', '-', '/hello.txt', '--data-dir', a.dataDir], { input: 'hello' })
  expect(put.code, put.stderr).toBe(0)
  const cat = await runCli(['cat', '/hello.txt', '--data-dir', c.dataDir])
  expect(cat.stdout, cat.stderr).toBe('hello')
  expect((await runCli(['stop', '--data-dir', a.dataDir])).stdout).toBe('stopped\n')
  const list = await runCli(['ls', '/', '--data-dir', c.dataDir])
  expect(list.stdout, list.stderr).toContain('hello.txt')
  demo.kill('SIGINT')
  expect(await ended, log).toEqual([0, null])
  expect(existsSync(folder)).toBe(false)
})
