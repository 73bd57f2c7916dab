/**
 * Two-way sync beside the baseline and Syncthing 2, in turns: from the folder of one computer
 * to that of another, ours through one node.
 *
 * `BENCH_ROUNDS` sets the rounds (3),
 * `BENCH_SYNC=small,large,edit,busy,insert,many` selects the measures, and `BENCH_RIVALS=` leaves
 * out Syncthing. A round takes about a quarter of an hour, most of it for Syncthing.
 */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { BASELINE, buildBaseline } from './builds.js'
import { receivedBytes, until } from './cluster-meter.js'
import { Figures, OWN, reportComparison, SAME_COST, type Targets } from './comparison.js'
import {
  MIB,
  median,
  note,
  peakRssAnon,
  processorSeconds,
  randomFile,
  rssAnon,
  sum,
} from './harness.js'
import { versionOf } from './s3-servers.js'
import { ownSetup, type SyncComputer, type SyncSetup, syncthingSetup } from './sync-programs.js'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const MANY_FILES = Number(process.env.BENCH_FILES ?? 200_000)
const FILES_IN_FOLDER = 100
const EDITS = 5
const POLL_MS = 20
const WAIT_MS = 30 * 60_000

const PEER = 'Syncthing'

const TARGETS = {
  'small-files': { unit: 's', aim: '<= 1' },
  'large-files': { unit: 's', must: SAME_COST, aim: '<= 1.5' },
  edit: { unit: 's', aim: '<= 0.5', atMost: 3 },
  'edit-during-upload': { unit: 's', aim: '<= 0.5', atMost: 3 },
  insert: { unit: 'MB', aim: '<= 0.05' },
  'memory-peak': { unit: 'MB', must: SAME_COST, aim: '<= 1.2' },
  'memory-idle': { unit: 'MB', must: SAME_COST, aim: '<= 1.2' },
  start: { unit: 's', aim: '<= 1' },
} satisfies Record<string, Targets>

type Figure = keyof typeof TARGETS

const MEASURES: Record<string, (setup: SyncSetup) => Promise<Partial<Record<Figure, number>>>> = {
  async small(setup) {
    const names = writeSmallFiles(setup.computers[0].folder, 20_000, 4096)
    return { 'small-files': await firstSync(setup, names) }
  },

  async large(setup) {
    const names = ['a', 'b', 'c', 'd']
    for (const name of names)
      fs.renameSync(randomFile(512 * MIB), path.join(setup.computers[0].folder, name))
    return { 'large-files': await firstSync(setup, names) }
  },

  async edit(setup) {
    const edit = await editedFile(setup)
    const times: number[] = []
    for (let n = 0; n < EDITS; n++) {
      await sleep(2_000)
      times.push(await edit(`edit ${n}`))
    }
    return { edit: median(times) }
  },

  async busy(setup) {
    const edit = await editedFile(setup)
    fs.renameSync(randomFile(2048 * MIB), path.join(setup.computers[0].folder, 'large'))
    await sleep(3_000)
    const seconds = await edit('edit')
    if (fs.existsSync(path.join(setup.computers[1].folder, 'large')))
      note('  the large file came first')
    return { 'edit-during-upload': seconds }
  },

  /** Counts all bytes on all connections, so ours twice: to the node, and from it. */
  async insert(setup) {
    const [from, to] = setup.computers.map(({ folder }) => path.join(folder, 'large')) as [
      string,
      string,
    ]
    fs.renameSync(randomFile(500 * MIB), from)
    await firstSync(setup, ['large'])
    const changed = randomFile(100)
    fs.appendFileSync(changed, fs.readFileSync(from))
    const before = await receivedBytes(setup.ports)
    fs.renameSync(changed, from)
    await secondsUntil(() => fs.statSync(to, { throwIfNoEntry: false })?.size === 500 * MIB + 100)
    const after = await receivedBytes(setup.ports)
    if ([...before.keys()].some((socket) => !after.has(socket)))
      throw new Error('a connection has ended')
    checkEqual(setup)
    return { insert: (sum(after.values()) - sum(before.values())) / 1e6 }
  },

  /** The second computer is off, so Syncthing has only its own index to keep. */
  async many({ computers: [computer, other] }) {
    await other.stop()
    writeSmallFiles(computer.folder, MANY_FILES, 100)
    const addedAtMs = Date.now()
    await computer.addFolder()
    const [firstPeak] = await peakRssAnon([computer.pid], () => untilIdle(computer, addedAtMs))
    note(
      `  first scan: ${(Date.now() - addedAtMs) / 1000} s, with at most ${Math.ceil(firstPeak! / 1e6)} MB`,
    )
    await computer.stop()
    const startedAtMs = Date.now()
    computer.start()
    let start = 0
    const [peak] = await peakRssAnon([computer.pid], async () => {
      start = await secondsUntil(() => computer.isIdle(startedAtMs), 100)
      await sleep(30_000)
    })
    return {
      start,
      'memory-peak': Math.max(firstPeak!, peak!) / 1e6,
      'memory-idle': rssAnon(computer.pid) / 1e6,
    }
  },
}

export async function run(): Promise<void> {
  const version =
    process.env.BENCH_RIVALS === ''
      ? undefined
      : versionOf('syncthing', 'version', /v\d+\.\d+\.\d+/)
  note(`Syncthing: ${version ?? 'skipped, because it is not installed or not wanted'}`)
  const earlier = buildBaseline()
  const programs = new Map([[OWN, () => ownSetup()]])
  if (earlier !== undefined) programs.set(BASELINE, () => ownSetup(earlier))
  if (version !== undefined) programs.set(PEER, syncthingSetup)
  for (const name of process.env.BENCH_SYNC?.split(',') ?? Object.keys(MEASURES)) {
    const figures = new Figures<Figure>()
    for (let round = 1; round <= ROUNDS; round++) {
      for (const [program, create] of programs) {
        note(`${name}, round ${round}: ${program}`)
        const setup = await create()
        for (const computer of setup.computers) computer.start()
        for (const computer of setup.computers) await until('both run', () => computer.isReady())
        for (const [figure, value] of Object.entries(await MEASURES[name]!(setup)))
          figures.add(figure as Figure, program, value)
        await setup.destroy()
      }
    }
    for (const [figure, rounds] of figures)
      reportComparison(`sync-${figure}`, rounds, { ...TARGETS[figure], peer: PEER })
  }
  process.exit(0)
}

function writeSmallFiles(root: string, count: number, sizeBytes: number): string[] {
  const names = Array.from(
    { length: count },
    (_, at) => `folder-${Math.floor(at / FILES_IN_FOLDER)}/file-${at}.txt`,
  )
  for (const [at, name] of names.entries()) {
    if (at % FILES_IN_FOLDER === 0) fs.mkdirSync(path.join(root, path.dirname(name)))
    fs.writeFileSync(path.join(root, name), randomBytes(sizeBytes))
  }
  execFileSync('sync')
  return names
}

/**
 * Seconds from adding the folder with the files until the other computer has all of them. Both give
 * a file its name last.
 */
async function firstSync(setup: SyncSetup, names: readonly string[]): Promise<number> {
  const [from, to] = setup.computers
  const addedAtMs = Date.now()
  await to.addFolder()
  await untilIdle(to, addedAtMs)
  const pids = [from.pid, ...setup.pids, to.pid]
  const before = pids.map(processorSeconds)
  const missing = [...names]
  const hasAll = () => {
    while (missing.length > 0 && fs.existsSync(path.join(to.folder, missing.at(-1)!))) missing.pop()
    return missing.length === 0
  }
  const [seconds] = await Promise.all([secondsUntil(hasAll), from.addFolder()])
  const cpu = pids.map((pid, at) => (processorSeconds(pid) - before[at]!).toFixed(1))
  note(
    `  first sync: ${seconds.toFixed(1)} s; CPU seconds from sender to receiver: ${cpu.join(', ')}`,
  )
  checkEqual(setup)
  return seconds
}

/**
 * Syncs a small file. @returns a function that saves a text in it, and gives the seconds until that
 * has arrived
 */
async function editedFile(setup: SyncSetup): Promise<(text: string) => Promise<number>> {
  const [from, to] = setup.computers.map(({ folder }) => path.join(folder, 'notes.txt'))
  fs.writeFileSync(from!, 'first')
  await firstSync(setup, ['notes.txt'])
  // Syncthing removes the old file before the new one gets its name.
  const read = () => fs.promises.readFile(to!, 'utf8').catch(() => '')
  return (text) => {
    fs.writeFileSync(from!, text)
    return secondsUntil(async () => (await read()) === text)
  }
}

function untilIdle(computer: SyncComputer, sinceMs: number): Promise<void> {
  return until('it is idle', () => computer.isIdle(sinceMs))
}

function checkEqual({ computers }: SyncSetup): void {
  execFileSync('diff', [
    '-rq',
    '-x',
    '.dps-sync',
    '-x',
    '.stfolder',
    ...computers.map(({ folder }) => folder),
  ])
}

async function secondsUntil(
  isSo: () => boolean | Promise<boolean>,
  pollMs = POLL_MS,
): Promise<number> {
  const startedMs = performance.now()
  while (!(await isSo())) {
    if (performance.now() - startedMs > WAIT_MS) throw new Error('the files have not arrived')
    await sleep(pollMs)
  }
  return (performance.now() - startedMs) / 1000
}
