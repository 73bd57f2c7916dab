// @module-tag full
/**
 * Sync in the background, in real processes, with real editors and file systems.
 *
 * The edits and faults come from a seed, which every run prints; `DPS_TEST_SEED=<seed>` repeats
 * them.
 */
import { execFile } from 'node:child_process'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { expect, onTestFailed, test } from 'vitest'
import { isAlive } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { PairFiles, type SyncStatus } from '../../src/sync/index.js'
import { cli } from '../cli/support.js'
import { between, MIB, randomBytes, seededRandom } from '../support/data.js'
import { pairDevice, type TestDevice } from '../support/devices.js'
import { canMountExfat, exfatDisk } from '../support/exfat.js'
import { collect } from '../support/files.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort, TestCluster } from '../support/test-cluster.js'
import {
  contentOf,
  driveTree,
  localTree,
  manyFiles,
  type Tree,
  writeTree,
} from '../support/trees.js'

const seed = Number(process.env.DPS_TEST_SEED ?? Math.floor(Math.random() * 1e9))
console.log(`sync: seed ${seed} (DPS_TEST_SEED)`)

const SLOWLY = { everyMs: 200 }

function statusOf({ dataDir }: TestDevice | TestNode): SyncStatus {
  const files = new PairFiles(dataDir)
  return files.readStatus(files.ids()[0]!)
}

function untilTree(folder: string, tree: Tree): Promise<void> {
  return expect.poll(() => localTree(folder)).toEqual(tree)
}

test('pairs run on a node and on a device, sync both ways, and stop and start with them', async () => {
  const node = await spawnNode({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
  const laptop = await pairDevice(node)
  const [home, away, outside] = [tempDir(), tempDir(), tempDir()]
  await Promise.all([
    node.ok(['sync', 'add', home, '/docs']),
    laptop.ok(['sync', 'add', away, '/docs']),
  ])
  await laptop.start()
  writeTree(outside, { 'tree/deep/plan': 'first' })
  await eventually('both are synced', () =>
    [node, laptop].every((each) => statusOf(each).state === 'synced'),
  )

  // The next scan of a whole folder is 15 minutes away, so only the watchers can tell these
  // changes.
  fs.renameSync(join(outside, 'tree'), join(home, 'tree'))
  await untilTree(away, { 'tree/deep/plan': 'first' })
  fs.renameSync(join(away, 'tree'), join(away, 'renamed'))
  await untilTree(home, { 'renamed/deep/plan': 'first' })
  for (const [from, to] of [
    [away, home],
    [home, away],
  ] as const) {
    writeTree(from, { 'renamed/deep/plan': from })
    await untilTree(to, { 'renamed/deep/plan': from })
  }
  const listed = async () => jsonLines((await node.ok(['device', 'ls', '--json'])).stdout)
  const pairs = [{ path: '/docs', state: 'synced', files: 1 }]
  await expect.poll(listed).toMatchObject([{ name: 'laptop', state: 'synced', pairs }])

  const { pid } = statusOf(node)
  expect([pid === node.pid, isAlive(pid)]).toEqual([false, true])
  await node.kill()
  await eventually('the end of the process that syncs', () => !isAlive(pid))
  await eventually('the device is offline', () => statusOf(laptop).state === 'offline')
  const both = { 'renamed/deep/plan': 'offline', added: 'while the node was down' }
  writeTree(away, { 'renamed/deep/plan': 'offline' })
  writeTree(home, { added: both.added })
  await node.start()
  await Promise.all([untilTree(home, both), untilTree(away, both)])
  const second = statusOf(node).pid
  await node.stop()
  expect([isAlive(second), await laptop.kill('SIGTERM')]).toEqual([false, 0])
})

test.skipIf(!canMountPool())(
  'a pair resumes when its disk returns, even if `sync run` has asked for confirmation',
  async () => {
    const { path, disks } = mergerfsPool()
    writeTree(disks[0].path, { 'home/first': '1' })
    const node = await spawnNode()
    await node.ok(['sync', 'add', join(path, 'home'), '/docs'])
    writeTree(disks[1].path, { 'home/second': '2' })
    await node.ok(['sync', 'run'])
    const isSynced = () => statusOf(node).state === 'synced'
    await eventually('it is synced', isSynced)
    disks[1].unmount()
    const { stdout, stderr } = await node.run(['sync', 'run'])
    expect(stdout + stderr).toMatch(
      /mount it again.*\n.*to remove or replace these files, run: .*--apply/,
    )
    disks[1].mount()
    await eventually('it is synced again', isSynced)
    expect(statusOf(node).files).toBe(2)
  },
)

test.skipIf(!canMountExfat() || !hasProgram('pgrep'))(
  'a hung mount blocks no other pair, command or shutdown, and stalled pairs are not reported as synced',
  async () => {
    const disk = exfatDisk()
    const home = tempDir()
    const [stick, docs] = [join(disk.path, 'stick'), join(home, 'docs')]
    const node = await spawnNode()
    const laptop = await pairDevice(node)
    await laptop.ok(['sync', 'add', stick, '/stick'])
    await laptop.ok(['sync', 'add', docs, '/docs'])
    await laptop.start()
    const shown = async (folder: string) => {
      const words = ['sync', 'status', folder, '--json', '--data-dir', laptop.dataDir]
      return JSON.parse((await cli(words)).stdout)
    }
    const untilSynced = (folder: string) =>
      eventually(`${folder} is synced`, async () => (await shown(folder)).state === 'synced')
    for (const folder of [stick, docs]) await untilSynced(folder)

    const goOn = disk.hang()
    const [message, notSynced] = [
      expect.stringMatching(/not responding|folder to respond/),
      /syncing|stopped|offline/,
    ]
    expect(await shown(stick)).toMatchObject({ state: expect.stringMatching(notSynced), message })
    await node.ok(['put', '-', '/docs/plan'], { input: 'plan' })
    await untilTree(docs, { plan: 'plan' })
    await laptop.ok(['sync', 'log', '/docs'])
    await untilSynced(docs)
    await laptop.ok(['stop'])
    expect((await cli(['sync', 'run', '--data-dir', laptop.dataDir])).code).toBe(1)
    expect(await shown(stick)).toMatchObject({ message: expect.stringContaining(stick) })
    goOn()

    await laptop.start()
    await untilSynced(docs)
    for (const { pid } of [node, laptop]) {
      process.kill(pid, 'SIGSTOP')
      expect((await shown(docs)).state).toMatch(notSynced)
      process.kill(pid, 'SIGCONT')
      await untilSynced(docs)
    }
  },
)

test.skipIf(!canMount())(
  'a device with a full disk loses nothing, reports it, and resumes once there is free space',
  async () => {
    const disk = smallDisk(64 * MIB)!
    const [docs, filler] = [join(disk, 'docs'), join(disk, 'filler')]
    const node = await spawnNode()
    const client = new ApiClient({ url: node.api, token: node.token })
    cleanUp(() => client.close())
    const laptop = await pairDevice(node, { dataDir: join(disk, 'data') })
    const before = { ...manyFiles(5), own: 'old', theirs: 'old' }
    writeTree(docs, before)
    await laptop.ok(['sync', 'add', docs, '/docs'])
    await laptop.start()
    await eventually('the first sync', () => statusOf(laptop).state === 'synced')

    fillWith(filler)
    fs.writeFileSync(join(docs, 'own'), 'new', { flag: 'r+' })
    const theirs = randomBytes(MIB, 1)
    await node.ok(['put', '-', '/docs/theirs'], { input: theirs })
    await expect
      .poll(async () => (await laptop.run(['sync', 'status'])).stdout)
      .toMatch(/full|not enough free space|no space/i)
    await laptop.kill()
    expect(localTree(docs)).toEqual({ ...before, own: 'new' })
    expect((await laptop.run(['sync', 'run'])).code).not.toBe(0)

    fs.rmSync(filler)
    await laptop.start()
    const after = { ...before, own: 'new', theirs: contentOf(theirs) }
    await untilTree(docs, after)
    await expect.poll(() => driveTree(client, '/docs')).toEqual(after)
  },
)

const run = (command: string, args: string[], cwd: string) =>
  promisify(execFile)(command, args, {
    cwd,
    timeout: 60_000,
    env: { PATH: process.env.PATH, HOME: '/nonexistent', GIT_CONFIG_NOSYSTEM: '1' },
  })
const git = (cwd: string, ...args: string[]) =>
  run('git', ['-c', 'user.name=A', '-c', 'user.email=a@example.org', ...args], cwd)
const vim = (settings: string) => (path: string, line: string) =>
  run(
    'vim',
    [
      '-es',
      '-u',
      'NONE',
      '-i',
      'NONE',
      '-c',
      `set ${settings}`,
      '-c',
      `$put ='${line}'`,
      '-c',
      'wq!',
      path,
    ],
    '/',
  )

/** Each adds a line to a file. */
const EDITORS = {
  'vim, which renames the old file away': vim('writebackup backupcopy=no backupskip='),
  'vim, which writes in place': vim('writebackup backupcopy=yes backupskip='),
  'sed, which renames a new file over it': (path: string, line: string) =>
    run('sed', ['-i', `$a ${line}`, path], '/'),
  'the shell, which appends': (path: string, line: string) =>
    run('sh', ['-c', 'echo "$1" >> "$0"', path, line], '/'),
}

const linesIn = (text: string): string[] => text.match(/^saved \d+$/gm) ?? []

/**
 * Somebody who works in the folder `notes` of a pair. Sync may take a file away at any moment, so a
 * step may fail.
 */
class Writer {
  /**
   * The lines that were in the folder after their saves, but not those of files that were removed
   * on purpose.
   */
  readonly saved = new Set<string>()
  readonly removed = new Set<string>()
  readonly #notes: string
  readonly #random: () => number

  constructor(folder: string, random: () => number) {
    this.#notes = join(folder, 'notes')
    this.#random = random
  }

  /** @param number differs for all steps of all writers. @returns what it did */
  async step(number: number): Promise<string> {
    const [kind, which, how] = [this.#random(), this.#random(), this.#random()]
    const names = Object.keys(localTree(this.#notes)).filter((name) => name.endsWith('.txt'))
    const name = names.sort()[Math.floor(which * names.length)]!
    const path = join(this.#notes, name)
    const line = `saved ${number}`
    if (kind < 0.1) fs.renameSync(path, join(this.#notes, `moved ${number}.txt`))
    else if (kind < 0.2) {
      if (name.includes('/')) fs.renameSync(dirname(path), join(this.#notes, `folder ${number}`))
    } else if (kind < 0.27 && names.length > 3) {
      for (const each of linesIn(fs.readFileSync(path, 'utf8'))) this.removed.add(each)
      fs.rmSync(path)
    } else if (kind < 0.4) {
      writeTree(this.#notes, { [`new/${Math.floor(how * 3)}/${number}.txt`]: `${line}\n` })
      this.saved.add(line)
    } else {
      const [editor, save] = Object.entries(EDITORS)[Math.floor(how * 4)]!
      await save(path, line)
      if (linesIn(fs.readFileSync(path, 'utf8')).includes(line)) this.saved.add(line)
      return `${line} in ${name} with ${editor}`
    }
    return `step ${number} (${kind.toFixed(2)}) with ${name}`
  }
}

/** A repository whose two branches have other files, and a file where the other has a folder. */
async function makeRepository(path: string): Promise<void> {
  writeTree(path, { ...manyFiles(6, 'src/'), lib: 'a file' })
  await git(path, 'init', '-q', '--template=', '-b', 'one')
  await git(path, 'add', '.')
  await git(path, 'commit', '-qm', 'one')
  await git(path, 'checkout', '-qb', 'two')
  await git(path, 'rm', '-rq', 'lib', 'src')
  writeTree(path, { ...manyFiles(3, 'src/', 'other'), ...manyFiles(6, 'lib/') })
  await git(path, 'add', '.')
  await git(path, 'commit', '-qm', 'two')
}

/** The texts of all earlier versions and removed files. */
async function pastTexts(client: ApiClient): Promise<string[]> {
  const texts: string[] = []
  for (const { versions } of await collect(client.versions.listTrash({ all: true }))) {
    for (const { cid, kind, path } of versions) {
      if (kind !== 'file' || !path.startsWith('/docs/notes')) continue
      texts.push(Buffer.concat(await collect((await client.download(cid)).body)).toString())
    }
  }
  return texts
}

const FAULTS = ['cut off a device', 'cut off a node', 'kill a device', 'kill a node'] as const
const STEPS_OF_FAULT = 8

test.skipIf(!canMakeHosts() || !canMountExfat() || !['vim', 'git'].every(hasProgram))(
  'two devices, one on exFAT, converge with all saves intact after editors, git, disconnects and kill -9',
  async () => {
    const random = seededRandom(seed)
    const hosts = new Hosts(5, cleanUp)
    const folders = [tempDir(), join(exfatDisk().path, 'docs')] as const
    const cluster = await TestCluster.start(3, (at) => ({
      prefix: hosts.prefix(at),
      listen: `/ip4/${hosts.address(at)}/tcp/4101`,
      flags: ['--api', `${hosts.control(at)}:0`, '--name', `n${at}`],
    }))
    const repository = join(folders[0], 'code')
    await makeRepository(repository)
    writeTree(folders[0], { 'notes/a.txt': 'a\n', 'notes/b.txt': 'b\n', 'notes/in/c.txt': 'c\n' })
    const devices = await Promise.all(
      ['laptop', 'stick'].map(async (name, at) => {
        const device = await pairDevice(cluster.nodes[at]!, { name, prefix: hosts.prefix(3 + at) })
        await device.ok(['sync', 'add', folders[at]!, '/docs', '--no-ask'])
        await device.start()
        return device
      }),
    )
    const story: string[] = []
    onTestFailed(() => {
      const states = devices.map((each) => `${JSON.stringify(statusOf(each))}\n${each.log}`)
      console.error([...story, ...states].join('\n'))
    })
    await untilTree(folders[1], localTree(folders[0]))

    const writers = folders.map((folder, at) => new Writer(folder, seededRandom(seed + 1 + at)))
    let [number, branch] = [0, 'two']
    const work = async (steps: number) => {
      for (let step = 0; step < steps; step++) {
        for (const [at, writer] of writers.entries())
          story.push(`device ${at}: ${await writer.step(number++).catch(String)}`)
        // Some saves follow each other at once, and others meet a pass.
        await sleep(between(random, 0, 500))
      }
    }
    const order = FAULTS.map((fault) => ({ fault, place: random() })).sort(
      (a, b) => a.place - b.place,
    )
    for (const { fault } of order) {
      branch = branch === 'one' ? 'two' : 'one'
      await git(repository, 'checkout', '-q', branch)
      const at = between(random, 0, 1)
      writeTree(folders[at]!, { [`film ${at}`]: randomBytes(3 * MIB, number) })
      await work(between(random, 1, 4))
      const used = Number([...devices[at]!.log.matchAll(/connected to n(\d)/g)].at(-1)![1])
      const victim = fault.endsWith('device') ? devices[at]! : cluster.nodes[used]!
      story.push(`${fault}: device ${at}, which uses n${used}`)
      if (fault.startsWith('cut')) hosts.split([victim === devices[at] ? 3 + at : used])
      else await victim.kill()
      await work(STEPS_OF_FAULT / 2)
      hosts.heal()
      if (!victim.running) await victim.start()
      // Otherwise one long outage could hide all later faults.
      const sign = `after ${fault}`
      writeTree(folders[at]!, { [sign]: '' })
      for (
        let step = 0;
        step < STEPS_OF_FAULT && !fs.existsSync(join(folders[1 - at]!, sign));
        step++
      )
        await work(1)
      await eventually(`sync ${sign}`, () => fs.existsSync(join(folders[1 - at]!, sign)))
    }

    const client = cluster.client(cluster.nodes[0]!)
    const tree = await eventually(
      'equal trees',
      async () => {
        for (const each of devices)
          expect(statusOf(each)).toMatchObject({ state: 'synced', pending: 0, problems: [] })
        const tree = localTree(folders[0])
        expect(localTree(folders[1])).toEqual(tree)
        expect(await driveTree(client, '/docs')).toEqual(tree)
        return tree
      },
      SLOWLY,
    )
    const kept = new Set([...Object.values(tree), ...(await pastTexts(client))].flatMap(linesIn))
    const saved = writers.flatMap((each) => [...each.saved])
    const isLost = (line: string) =>
      !kept.has(line) && !writers.some(({ removed }) => removed.has(line))
    expect(saved.filter(isLost)).toEqual([])
    expect(saved.length).toBeGreaterThan(number / 4)
    // Only one device has used the repository. So it has no conflict copies, and works on the other
    // one.
    const copy = join(folders[1], 'code')
    expect(
      (await git(copy, '-c', 'core.fileMode=false', 'status', '--short', '--branch')).stdout,
    ).toBe(`## ${branch}\n`)
    await git(copy, 'fsck', '--strict')
    for (const { log } of devices) expect(log).not.toContain('ERROR')
  },
)
