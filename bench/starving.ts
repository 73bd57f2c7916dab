/** The owner's commands and the node's memory while one limited user holds all that they can get. */
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import { promisify } from 'node:util'
import { greedyUser } from '../test/support/greedy-user.js'
import { BIN, MIB, note, randomFile, report, startNode } from './harness.js'

export async function run(): Promise<void> {
  const node = await startNode()
  const file = randomFile(MIB)
  const timed = async (...args: string[]) => {
    const startMs = performance.now()
    const command = [BIN, '--data-dir', node.dataDir, ...args]
    await promisify(execFile)(process.execPath, command, { maxBuffer: 2 * MIB })
    const ms = performance.now() - startMs
    note(`${args[0]}: ${Math.round(ms)} ms`)
    return ms
  }
  const commands = async (path: string) => [
    await timed('status'),
    await timed('put', file, path),
    await timed('cat', path),
    await timed('ls', '/'),
  ]
  const alone = await commands('/before')
  const user = await greedyUser(node.api.url, node.api.token)
  const times = await commands('/meanwhile')
  const status = fs.readFileSync(`/proc/${node.pid}/status`, 'utf8')
  const peakMib = Number(/VmHWM:\s+(\d+)/.exec(status)![1]) / 1024
  times.push(await timed('user', 'rm', user.name))
  user.leave()
  await node.destroy()
  fs.rmSync(file)
  const slowestMs = Math.max(...times)
  report({
    bench: 'starving-owner',
    unit: 'ms for the slowest command',
    value: slowestMs,
    baseline: Math.max(...alone),
    against: 'without the user',
    target: '< 1000 ms',
    reached: slowestMs < 1000,
  })
  report({
    bench: 'starving-memory',
    unit: 'MiB RSS, peak',
    value: peakMib,
    target: '< 600 MiB',
    reached: peakMib < 600,
  })
}
