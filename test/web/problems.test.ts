// @module-tag full
/**
 * Real faults in the built program reach a webhook and the web app, and clear when their remedy is
 * followed. The drives run side by side, because most of the time is spent waiting.
 */
import {
  cpSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { bytesTable, openMeta } from '../../src/store/references/meta.js'
import { invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { recordingWebhook } from '../support/problems.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { closeBrowser, hasBrowser, openDrive, putFiles } from './browser.js'

afterAll(closeBrowser)

const TWO_MINUTES = { timeoutMs: 120_000, everyMs: 500 }

/** Sets up a webhook on a node, and returns the checks of both outlets. */
async function watch(node: TestNode) {
  const webhook = await recordingWebhook()
  await node.ok(['alerts', 'webhook'], { input: webhook.url })
  const sent = (event: string, code: string) => {
    const find = () => {
      expect(webhook.events()).toContain(`${event} ${code}`)
      return webhook.messages.find((each) => each.code === code)!
    }
    return eventually(`${event} ${code}`, find, TWO_MINUTES)
  }
  return {
    /** Waits until the problems have arrived, and returns the message about the first. */
    async raised(...codes: string[]) {
      const messages = await Promise.all(codes.map((code) => sent('raised', code)))
      const { page } = await openDrive({ node })
      await page.getByRole('link', { name: /problems? to check/ }).click()
      for (const { message } of messages)
        await page.getByLabel('Needs attention').getByText(message.slice(0, 60)).waitFor()
      await page.close()
      return messages[0]!
    },
    /** Waits until the problems have cleared, and checks that nothing else was ever sent. */
    async cleared(...codes: string[]) {
      await untilStatus(node, /Health +ok\n/)
      await Promise.all(codes.map((code) => sent('cleared', code)))
      const expected = codes.flatMap((code) => [`raised ${code}`, `cleared ${code}`])
      expect(webhook.events().sort()).toEqual(expected.sort())
    },
  }
}

async function restart(node: TestNode, whileStopped?: () => Promise<unknown>): Promise<void> {
  await node.stop()
  await whileStopped?.()
  await node.start()
}

/** Flips a bit in the data of the largest table of a database. */
function corrupt(folder: string): void {
  const [path] = readdirSync(folder)
    .filter((name) => name.endsWith('.ldb'))
    .map((name) => join(folder, name))
    .sort((a, b) => statSync(b).size - statSync(a).size)
  const bytes = readFileSync(path!)
  bytes[20]! ^= 1
  writeFileSync(path!, bytes, { flag: 'r+' })
}

async function singleNode(): Promise<void> {
  const node = await startMachine('nas')
  const outlets = await watch(node)
  await putFiles(node, { '/kept': 'kept', '/secret': 'secret' })
  await node.ok(['gc'])
  await restart(node, async () => {
    const meta = await openMeta(join(node.dataDir, 'meta'))
    const counts = bytesTable(meta, 'refs')
    for (const key of await counts.keys().all()) await counts.del(key)
    await meta.close()
  })
  await node.run(['scrub', 'run'])
  expect((await node.run(['gc'])).stderr).toContain('garbage collection has stopped')
  expect((await outlets.raised('gc-halted')).hint).toContain('restart the node')

  const checkpoint = join(node.dataDir, 'raft', 'checkpoint')
  rmSync(checkpoint, { recursive: true, force: true })
  writeFileSync(checkpoint, 'in the way')
  await node.ok(['purge', '/secret', '--force'])
  await outlets.raised('purge-stuck', 'checkpoint-missing')

  rmSync(checkpoint)
  await restart(node)
  await outlets.cleared('gc-halted', 'purge-stuck', 'checkpoint-missing')
}

async function failingWorker(): Promise<void> {
  const node = await startMachine('nas')
  const outlets = await watch(node)
  await putFiles(node, { '/file': 'text' })
  await node.ok(['history', 'seal'])
  const pages = join(node.dataDir, 'raft', 'pages')
  await restart(node, async () => {
    renameSync(pages, `${pages}-aside`)
    writeFileSync(pages, 'in the way')
  })
  expect((await outlets.raised('worker-failing')).message).toContain('sealed-states keeps failing')
  await restart(node, async () => {
    rmSync(pages)
    renameSync(`${pages}-aside`, pages)
  })
  await outlets.cleared('worker-failing')
}

async function protectedDisk(): Promise<void> {
  const node = await startMachine('nas', { env: { DPS_STORE_CAPACITY: '64MiB' } })
  const [folder = '', other = ''] = [0, 1].map(() => new LoopDisk(600 * 2 ** 20).folder)
  await node.ok(['disk', 'protect', folder, other])
  const outlets = await watch(node)
  await putFiles(node, { '/file': 'text' })
  // A restart turns the logs of the databases into tables.
  await restart(node)
  await untilStatus(node, /Health +ok\n/)
  corrupt(join(folder, 'member', 'meta'))
  await node.run(['scrub', 'run'])
  const { message, hint } = await outlets.raised('meta-corrupt')
  expect(message).toContain(`On nas (disk ${folder})`)
  expect(hint).toBe('on nas, stop the node, then run: dps-node verify --repair')
  expect((await fetch(`${node.api}/health`)).status).toBe(503)
  await restart(node, () => node.ok(['verify', '--repair']))
  await outlets.cleared('meta-corrupt')
}

async function twoMachines() {
  const [nas, desktop] = [await startMachine('nas'), await startMachine('desktop')]
  await desktop.ok(['cluster', 'join', await invite(nas)])
  await putFiles(nas, { '/file': 'text' })
  return { nas, desktop, outlets: await watch(nas) }
}

async function corruptMetadata(): Promise<void> {
  const { nas, desktop, outlets } = await twoMachines()
  await restart(desktop)
  const raft = join(desktop.dataDir, 'raft')
  const corruptState = async () => {
    corrupt(join(raft, readdirSync(raft).find((name) => /^state-\d+$/.test(name))!))
    await desktop.run(['verify'])
  }
  // The node rebuilds its state by itself, but only once in ten minutes.
  await corruptState()
  await untilStatus(desktop, /Health +ok\n/)
  await corruptState()
  // A corrupt replica stops at the next change that it has to apply.
  await putFiles(nas, { '/next': 'text' })
  expect(await outlets.raised('replica-stopped')).toMatchObject({
    node: desktop.peerId,
    hint: expect.stringMatching(/^on desktop, .*restart the node/),
  })
  for (const path of ['/health', '/ready']) expect((await fetch(nas.api + path)).status).toBe(200)
  await restart(desktop)
  await outlets.cleared('replica-stopped')
}

async function clonedMachine(): Promise<void> {
  const { desktop, outlets } = await twoMachines()
  const dataDir = join(tempDir(), 'copy')
  const filter = (path: string) => !path.endsWith('ballast')
  await restart(desktop, async () => cpSync(desktop.dataDir, dataDir, { recursive: true, filter }))
  const clone = await spawnNode({ dataDir, flags: ['--name', 'desktop'] })
  expect((await outlets.raised('cloned')).hint).toContain('stop the copy')
  await clone.stop()
  await outlets.cleared('cloned')
}

test.skipIf(!hasBrowser || !hasLoopDisks())(
  'faults of a single node, a disk and a second machine reach a person, and clear',
  { timeout: 900_000 },
  async () => {
    const drives = [
      singleNode(),
      failingWorker(),
      protectedDisk(),
      corruptMetadata(),
      clonedMachine(),
    ]
    const failures = (await Promise.allSettled(drives)).filter((each) => each.status === 'rejected')
    if (failures.length > 0) throw new AggregateError(failures.map(({ reason }) => reason))
  },
)
