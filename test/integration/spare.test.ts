// @module-tag full
/**
 * A server and a spare: the spare may be off at any time, and takes over by hand when the server
 * dies.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { MIB } from '../support/data.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import type { TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const TIMEOUT_MS = 600_000

/** A wall clock for nodes that the test moves ahead. */
function movableClock() {
  const [file, script] = ['offset', 'clock.cjs'].map((name) => join(tempDir(), name)) as [
    string,
    string,
  ]
  let offsetMs = 0
  writeFileSync(file, '0')
  writeFileSync(
    script,
    `const { now } = Date
    let offsetMs = 0
    const read = () => { offsetMs = Math.max(offsetMs, +require('fs').readFileSync(${JSON.stringify(file)}, 'utf8')) }
    read()
    setInterval(read, 20).unref()
    Date.now = () => now() + offsetMs`,
  )
  return {
    nodeFlags: ['--require', script],
    now: () => Date.now() + offsetMs,
    advance(ms: number) {
      offsetMs += ms
      writeFileSync(file, String(offsetMs))
    },
  }
}

async function spareOn(
  node: TestNode,
): Promise<{ completeAt: string | null; missingFiles: number | null }> {
  return JSON.parse((await node.run(['status', '--json'], { ownProcess: false })).stdout).spares[0]
}

test('a month with a spare that is off at night, and once for ten days; then the server is destroyed', {
  timeout: TIMEOUT_MS,
}, async () => {
  const clock = movableClock()
  const options = { nodeFlags: clock.nodeFlags }
  const [server, desktop] = [
    await startMachine('server', options),
    await startMachine('desktop', options),
  ]
  const { stderr } = await desktop.ok(['cluster', 'join', await invite(server)])
  expect(stderr).toMatch(/this machine is a spare[\s\S]*node set desktop --full-time/)
  await untilStatus(
    server,
    /^The drive runs on server. desktop keeps a spare copy, complete as of \d\d:\d\d\n[\s\S]*Health +ok\n/,
  )
  const files = new Files()
  let promised: string[] = []
  for (let day = 1; day <= 30; day++) {
    const isHoliday = day > 10 && day <= 20
    if (!isHoliday && !desktop.running) await desktop.start()
    await files.put(server, day % 5 === 0 ? 3 * MIB : 1000)
    if (!isHoliday) {
      const writtenAt = new Date(clock.now()).toISOString()
      await eventually(
        `day ${day} is on the spare`,
        async () => ((await spareOn(server)).completeAt ?? '') >= writtenAt,
      )
      promised = [...files.acknowledged.keys()]
      await desktop.kill(day % 2 === 0 ? 'SIGKILL' : 'SIGTERM')
    }
    await files.put(server, 2000)
    if (day === 10)
      expect(
        await untilStatus(server, /spare copy, complete as of .*, and is now offline/),
      ).not.toMatch(/has been offline for|problems/)
    if (day === 10)
      await eventually('it is offline', async () =>
        /desktop +offline/.test((await server.ok(['node', 'ls'])).stdout),
      )
    if (day === 15) expect((await server.ok(['status'])).stdout).not.toContain('has been offline')
    if (day === 20) await untilStatus(server, /desktop has been offline for \d+ days/)
    clock.advance(DAY_MS)
  }
  await server.kill()
  await desktop.start()
  await untilStatus(desktop, /server is offline\. /)
  expect(Date.parse((await spareOn(desktop)).completeAt!)).toBeLessThan(clock.now() - DAY_MS)
  const { stderr: losses } = await desktop.run(['cluster', 'recover'])
  expect(losses).toMatch(/including revocations[\s\S]*all files from that time are available\n/)
  expect(losses).toContain('server will no longer be part of the drive')
  await desktop.ok(['cluster', 'recover', '--force'])
  await files.check(desktop, promised)
  const names = (await desktop.ok(['ls'])).stdout.trim().split('\n')
  expect(names.sort()).toEqual(promised.map((path) => path.slice(1)).sort())
})

test('an old server keeps its newer files even if the spare was replaced after it took over', {
  timeout: TIMEOUT_MS,
}, async () => {
  const [server, desktop] = [await startMachine('server'), await startMachine('desktop')]
  await desktop.ok(['cluster', 'join', await invite(server)])
  await desktop.stop()
  await server.ok(['put', '-', '/newer.txt'], { input: 'newer' })
  await server.stop()
  await desktop.start()
  await desktop.ok(['cluster', 'recover', '--force'])
  const nas = await startMachine('nas')
  await nas.ok(['cluster', 'join', '--full-time', await invite(desktop)])
  await nas.ok(['node', 'remove', 'desktop', '--keep-access', '--yes'])
  await desktop.stop()

  await server.start()
  const token = await invite(nas)
  expect((await server.run(['cluster', 'join', token])).stderr).toContain('such as /newer.txt')
  await server.ok(['cluster', 'join', token, '--import-under', '/old'])
  expect((await nas.ok(['cat', '/old/newer.txt'])).stdout).toBe('newer')
})

test('a returning old server becomes read-only, and contributes its newer files', {
  timeout: TIMEOUT_MS,
}, async () => {
  const [server, desktop] = [await startMachine('server'), await startMachine('desktop')]
  const files = new Files()
  await desktop.ok(['cluster', 'join', await invite(server)])
  await server.ok(['vault', 'add', 'usb', tempDir()])
  const old = await files.put(server, 1000)
  await eventually('the spare has the file', async () =>
    (await desktop.run(['stat', old])).stdout.includes('desktop'),
  )
  await desktop.stop()
  await server.ok(['mkdir', '/docs'])
  await server.ok(['put', '-', '/docs/newer.txt'], { input: 'newer' })
  await server.stop()
  await desktop.start()
  await desktop.ok(['cluster', 'recover', '--force'])
  await files.put(desktop, 1000)

  await server.start()
  await untilStatus(server, /another machine has taken over the drive/)
  await server.restart()
  for (const refused of [await server.run(['mkdir', '/late']), await server.run(['vault', 'run'])])
    expect(refused.stderr).toContain('Another machine has taken over')
  expect((await server.ok(['cat', '/docs/newer.txt'])).stdout).toBe('newer')
  const token = await invite(desktop)
  expect((await server.run(['cluster', 'join', token])).stderr).toContain(
    '1 file that the drive is missing, such as /docs/newer.txt',
  )
  await server.ok(['cluster', 'join', token, '--import-under', '/from-old-server'])
  expect((await desktop.ok(['ls', '/from-old-server'])).stdout.trim()).toMatch(/^docs\/?$/)
  expect((await desktop.ok(['cat', '/from-old-server/docs/newer.txt'])).stdout).toBe('newer')
  await untilStatus(desktop, /server keeps a spare copy, complete/)
  await files.check(server)
})

test('an undersized spare reports how many files it is missing, and a third machine prompts a full-time suggestion', {
  timeout: TIMEOUT_MS,
}, async () => {
  const server = await startMachine('server')
  const files = new Files()
  for (let at = 0; at < 3; at++) await files.put(server, 60 * MIB)
  const small = await startMachine('small', { env: { DPS_STORE_CAPACITY: '100MiB' } })
  await small.ok(['cluster', 'join', await invite(server)])
  await untilStatus(server, /small is missing 2 files \(120 MiB\) and is full/)
  const third = await startMachine('third')
  const { stderr } = await third.ok(['cluster', 'join', await invite(server)])
  expect(stderr).toMatch(/if all three machines are always on.*--full-time/)
  await untilStatus(
    server,
    /third keeps a spare copy, complete[\s\S]*Tip +with three machines that are always on/,
  )
})
