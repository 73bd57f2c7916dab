/**
 * What a household does with one server on simulated hard disks: it imports a video, photos and
 * documents through each entrance, and reads them from cold disks. The executable runs beside that
 * of the baseline and MinIO, which receives all files from rclone over S3.
 *
 * With three disks, the system disk is a fast one. CPU time and flushes include the background work
 * that follows a job. Needs what `hard-disk.ts` needs, and rclone. MinIO and Chromium are optional.
 *
 * `BENCH_JOBS` selects from {@link JOBS}. `upkeep` and `cgroup` run once, regardless of the number
 * of rounds. See `selection.ts` for the other variables.
 */
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { S3Access } from '../test/support/s3-client.js'
import { BASELINE } from './builds.js'
import { createCgroup } from './cgroup.js'
import { until } from './cluster-meter.js'
import { COST_RATIO_MAX } from './comparison.js'
import { HardDisk, hasHardDisks, memoryFolder } from './hard-disk.js'
import {
  execute,
  MIB,
  note,
  percentile,
  processorSeconds,
  randomFolder,
  report,
  rssAnon,
  seconds,
  startNode,
  sum,
  tempPath,
} from './harness.js'
import { minio, singleMinio, versionOf } from './s3-servers.js'
import { executables, OURS, Results, ROUNDS, scaled, selected, WITH_PEERS } from './selection.js'
import { hasChromium, uploadInBrowser } from './web-upload.js'

const MINIO = 'MinIO'
const PHOTOS = scaled(100)
/** So small that the system disk stores only metadata. A large one would be a fourth, fast disk. */
const SYSTEM_DISK = '4GiB'
const CGROUP_BYTES = 1e9
/** A server is at rest if it uses less than a tenth of a core for this long. */
const SETTLE_MS = scaled(7_000)
/** Time after a job by which a node has released its memory. */
const REST_MS = scaled(25_000)
const LONG_MS = 600_000

/** The sizes of the files, and how many of them share a folder. */
const FILES = {
  video: [[scaled(512 * MIB)]],
  photos: [Array(PHOTOS).fill(3e6)],
  /** From 4 MB on, the web app uses tus. */
  mixedPhotos: [Array.from({ length: PHOTOS }, (_, n) => (n % 2 ? 1.5e6 : 4.5e6))],
  documents: [Array(scaled(1000)).fill(20_000), 20],
} satisfies Record<string, [number[], number?]>

type Entrance = 'local' | 'laptop' | 's3' | 'webdav' | 'browser'

const IMPORTS = {
  video: ['video', 'local'],
  photos: ['photos', 'local'],
  documents: ['documents', 'local'],
  'laptop-photos': ['photos', 'laptop'],
  'laptop-documents': ['documents', 'laptop'],
  's3-photos': ['photos', 's3'],
  'webdav-documents': ['documents', 'webdav'],
  'browser-photos': ['mixedPhotos', 'browser'],
} satisfies Record<string, [keyof typeof FILES, Entrance]>
type Import = keyof typeof IMPORTS
const ALL_IMPORTS = Object.keys(IMPORTS) as Import[]

const JOBS = selected('BENCH_JOBS', [
  ...ALL_IMPORTS,
  ...(['read', 'memory', 'browse', 'one-disk', 'upkeep', 'cgroup'] as const),
])

/** MinIO receives everything over S3, so these jobs stand for the others with the same files. */
const MINIO_IMPORTS: readonly Import[] = ['video', 's3-photos', 'webdav-documents']

/** The largest allowed ratio to a figure, which by default is the same one of that program. */
type Limit = [ratio: number, program: string, figure?: string]

const NO_REGRESSION: Limit = [COST_RATIO_MAX, BASELINE]
const LOCAL_CPU = 'video and photos: CPU seconds'
const ACTIONS = ['listing a folder', 'reading a cold photo'] as const
const latency = (action: string, during: string) => `${action} during ${during}: ms at p95`

/** The limits of each figure. Its name ends with its unit. */
const TARGETS: Record<string, { must: Limit; aim?: Limit }> = {
  'video: seconds': { must: NO_REGRESSION },
  'photos: seconds': { must: NO_REGRESSION },
  'documents: seconds': { must: NO_REGRESSION },
  'laptop-photos: seconds': { must: NO_REGRESSION, aim: [1.2, OURS, 'photos: seconds'] },
  'laptop-photos: flushes': { must: NO_REGRESSION },
  'laptop-documents: seconds': { must: NO_REGRESSION, aim: [1.5, OURS, 'documents: seconds'] },
  'laptop-documents: flushes': { must: NO_REGRESSION },
  's3-photos: seconds': { must: NO_REGRESSION, aim: [0.9, MINIO] },
  's3-photos: flushes': { must: NO_REGRESSION },
  'webdav-documents: seconds': { must: NO_REGRESSION, aim: [0.5, MINIO] },
  'webdav-documents: flushes': { must: NO_REGRESSION },
  'browser-photos: seconds': {
    must: [2, OURS, 'photos: seconds'],
    aim: [1.2, OURS, 'photos: seconds'],
  },
  [LOCAL_CPU]: { must: NO_REGRESSION },
  'read: seconds': { must: NO_REGRESSION },
  'memory at rest: MB': { must: NO_REGRESSION },
  'one-disk: seconds': { must: NO_REGRESSION },
  'rebuild: seconds': { must: [1, OURS, 'import of the rebuilt files: seconds'] },
}
for (const during of ['an import from a laptop', 'a local import', 'a scrub', 'a rebuild']) {
  const idle = during.endsWith('laptop') ? 'nothing' : 'a pause in upkeep'
  for (const action of ACTIONS)
    TARGETS[latency(action, during)] = { must: [5, OURS, latency(action, idle)] }
}

interface Server {
  pid: number
  disks: HardDisk[]
  /** Copies a folder of the client to the server under the same name, and returns the seconds. */
  upload(name: string, entrance: Entrance): Promise<number>
  download(name: string): Promise<unknown>
  /** Waits until the background work has ended. */
  settle(): Promise<void>
  destroy(): Promise<void>
}
type OurServer = Awaited<ReturnType<typeof startOurs>>

const results = new Results()
let client = ''
const local = (name: string) => path.join(client, name)

/** Each job gets new bytes, so that nothing is deduplicated. */
function writeFiles(name: string, kind: keyof typeof FILES): void {
  const [sizes, perFolder] = FILES[kind]
  randomFolder(local(name), sizes, perFolder)
}

function rclone({ endpoint, id, secret }: S3Access, ...words: string[]): Promise<string> {
  return execute('rclone', words, {
    AWS_CA_BUNDLE: undefined,
    RCLONE_CONFIG: '/dev/null',
    RCLONE_S3_PROVIDER: 'Minio',
    RCLONE_S3_ENDPOINT: endpoint,
    RCLONE_S3_ACCESS_KEY_ID: id,
    RCLONE_S3_SECRET_ACCESS_KEY: secret,
  })
}

const overS3 = (access: S3Access, name: string) =>
  seconds(() => rclone(access, 'copy', local(name), `:s3:bench/${name}`))

async function settle(pid: number, quietMs: number): Promise<void> {
  const samples: { atMs: number; cpu: number }[] = []
  const isQuiet = async () => {
    const now = { atMs: performance.now(), cpu: processorSeconds(pid) }
    samples.unshift(now)
    const before = samples.find(({ atMs }) => now.atMs - atMs >= quietMs)
    return before !== undefined && now.cpu - before.cpu < (now.atMs - before.atMs) / 10_000
  }
  await until('the server is at rest', isQuiet, LONG_MS)
}

/** With one disk, it holds the data directory. With more, they are protected. */
async function startOurs(program: string, count: number, prefix: readonly string[] = []) {
  const disks = Array.from({ length: count }, () => new HardDisk())
  const dataDir = count === 1 ? disks[0]!.folder : tempPath('node')
  const env: Record<string, string> = count === 1 ? {} : { DPS_STORE_CAPACITY: SYSTEM_DISK }
  const node = await startNode({ program: [program], dataDir, prefix, env })
  const command = (...words: string[]) => execute(program, [...words, '--data-dir', dataDir])
  const laptopDir = tempPath('laptop')
  const laptop = (...words: string[]) => execute(program, [...words, '--data-dir', laptopDir])
  if (count > 1) await command('disk', 'protect', ...disks.map(({ folder }) => folder))
  const { endpoint, id, secret } = await node.client.s3.createKey({})
  const access = { endpoint, id, secret }
  await rclone(access, 'mkdir', ':s3:bench')
  await laptop('device', 'join', (await node.client.devices.inviteDevice({ name: 'laptop' })).code)
  await settle(node.pid, SETTLE_MS)
  const webdav = {
    RCLONE_CONFIG: '/dev/null',
    RCLONE_WEBDAV_URL: `${node.api.url}/dav`,
    RCLONE_WEBDAV_BEARER_TOKEN: node.api.token,
    RCLONE_WEBDAV_PACER_MIN_SLEEP: '0',
  }
  const entrances: Record<Entrance, (name: string) => Promise<number>> = {
    local: (name) => seconds(() => command('put', '-r', local(name), `/${name}`)),
    laptop: (name) => seconds(() => laptop('put', '-r', local(name), `/${name}`)),
    s3: (name) => overS3(access, name),
    webdav: (name) =>
      seconds(() => execute('rclone', ['copy', local(name), `:webdav:${name}`], webdav)),
    browser: async (name) => uploadInBrowser(await command('web', '--print'), local(name)),
  }
  return {
    ...{ pid: node.pid, disks, command, api: node.api, client: node.client },
    upload: (name: string, entrance: Entrance) => entrances[entrance](name),
    download: (name: string) => command('get', `/${name}`, '-o', local('back')),
    settle: () => settle(node.pid, SETTLE_MS),
    async destroy() {
      await node.destroy()
      for (const disk of disks) disk.destroy()
    },
  }
}

async function startMinio(count: number): Promise<Server> {
  const disks = Array.from({ length: count }, () => new HardDisk())
  const { access, pids, destroy } = await singleMinio(disks.map(({ folder }) => folder))
  return {
    ...{ pid: pids[0]!, disks },
    upload: (name) => overS3(access, name),
    download: (name) => rclone(access, 'copy', `:s3:bench/${name}`, local('back')),
    // It postpones no work.
    settle: () => settle(pids[0]!, 1000),
    async destroy() {
      await destroy()
      for (const disk of disks) disk.destroy()
    },
  }
}

/** Uploads new files. Only the video is kept, because it is compared after it was read back. */
async function runImport(server: Server, job: Import): Promise<number> {
  const [kind, entrance] = IMPORTS[job]
  writeFiles(job, kind)
  const tookSeconds = await server.upload(job, entrance)
  if (job !== 'video') fs.rmSync(local(job), { recursive: true })
  return tookSeconds
}

async function readVideo(server: Server): Promise<number> {
  for (const disk of server.disks) disk.cool()
  const tookSeconds = await seconds(() => server.download('video'))
  await execute('diff', ['-r', local('video'), local('back')])
  fs.rmSync(local('back'), { recursive: true })
  return tookSeconds
}

/** Runs the selected imports, and reads the video. */
async function measureJobs(name: string, server: Server, imports: readonly Import[]) {
  const totals = () => {
    const all = server.disks.map((disk) => disk.counters())
    return {
      'CPU seconds': processorSeconds(server.pid),
      flushes: sum(all.map(({ flushes }) => flushes)),
      'MB written': sum(all.map(({ writtenMB }) => writtenMB)),
    }
  }
  const localCpu: number[] = []
  for (const job of imports) {
    const before = totals()
    results.add(`${job}: seconds`, name, await runImport(server, job))
    await server.settle()
    const after = totals()
    for (const unit of Object.keys(after) as (keyof typeof after)[])
      results.add(`${job}: ${unit}`, name, after[unit] - before[unit])
    if (job === 'video' || job === 'photos')
      localCpu.push(after['CPU seconds'] - before['CPU seconds'])
  }
  if (localCpu.length === 2) results.add(LOCAL_CPU, name, sum(localCpu))
  if (JOBS.includes('read')) results.add('read: seconds', name, await readVideo(server))
}

/** Lists a folder and reads cold photos, each at most once, while a job runs. */
async function browse(server: OurServer, during: string, job: () => Promise<unknown>) {
  const { api, disks } = server
  const list = async () => {
    for await (const _ of server.client.namespace.listPath({ path: '/photos' }));
  }
  const read = async (n: number) => {
    const headers = { authorization: `Bearer ${api.token}` }
    const response = await fetch(`${api.url}/v1/files/photos/${(37 * n) % PHOTOS}`, { headers })
    await response.arrayBuffer()
    if (!response.ok) throw new Error(`photo ${n}: status ${response.status}`)
  }
  for (const disk of disks) disk.cool()
  let isOver = false
  const running = seconds(job).finally(() => (isOver = true))
  const times = ACTIONS.map((): number[] => [])
  for (let n = 0; n < PHOTOS && !isOver; n++) {
    for (const [at, action] of [list, read].entries()) {
      // `seconds()` would flush the disks first, and spare the request from waiting for them.
      const startMs = performance.now()
      await action(n)
      times[at]!.push(performance.now() - startMs)
    }
    await sleep(100)
  }
  note(`  ${during}: ${(await running).toFixed(1)} s, ${times[0]!.length} samples`)
  for (const [at, action] of ACTIONS.entries())
    results.add(latency(action, during), OURS, percentile(times[at]!, 95))
}

const idle = () => sleep(scaled(10_000))

async function browseDuringImport(server: OurServer, entrance: Entrance, during: string) {
  writeFiles('more-photos', 'photos')
  await browse(server, during, () => server.upload('more-photos', entrance))
}

/** The selected imports, and those whose files the other selected jobs need. */
function wantedImports(): Import[] {
  const needed = [JOBS.includes('read') && 'video', JOBS.includes('browse') && 'photos']
  return ALL_IMPORTS.filter((job) => JOBS.includes(job) || needed.includes(job)).filter(canRun)
}

/** An rclone without this option ignores its variable, and waits 10 ms between WebDAV calls. */
const PACER_OPTION = '--webdav-pacer-min-sleep'
const hasPacerOption = spawnSync('rclone', ['version', PACER_OPTION, '0']).status === 0

function canRun(job: Import): boolean {
  const [, entrance] = IMPORTS[job]
  return entrance === 'browser' ? hasChromium : entrance !== 'webdav' || hasPacerOption
}

async function ourRound(name: string, program: string): Promise<void> {
  const imports = wantedImports()
  if (imports.length === 0) return
  const server = await startOurs(program, 3)
  await measureJobs(name, server, imports)
  if (JOBS.includes('memory')) {
    await sleep(JOBS.includes('read') ? REST_MS : REST_MS - SETTLE_MS)
    results.add('memory at rest: MB', name, rssAnon(server.pid) / 1e6)
  }
  if (JOBS.includes('browse') && name === OURS) {
    await browse(server, 'nothing', idle)
    await browseDuringImport(server, 'laptop', 'an import from a laptop')
  }
  await server.destroy()
}

async function minioRound(): Promise<void> {
  const imports = wantedImports().filter((job) => MINIO_IMPORTS.includes(job))
  if (imports.length === 0) return
  const server = await startMinio(3)
  await measureJobs(MINIO, server, imports)
  await server.destroy()
}

async function oneDisk(name: string, server: Server): Promise<void> {
  writeFiles('documents', 'documents')
  results.add('one-disk: seconds', name, await server.upload('documents', 's3'))
  await server.destroy()
}

/** Browses during each kind of background work, and times a rebuild. */
async function upkeep(program: string): Promise<void> {
  const server = await startOurs(program, 3)
  const { disks, command } = server
  const importSeconds = (await runImport(server, 'photos')) + (await runImport(server, 'video'))
  const isSafe = async () =>
    (await command('status').catch(() => '')).startsWith('The drive can tolerate the loss of 1')
  const rebuild = async () => {
    await command('disk', 'add', disks[2]!.folder)
    await until('the disk is rebuilt', () => sleep(500).then(isSafe), LONG_MS)
  }
  const replace = async () => {
    disks[2] = disks[2]!.replace()
    await until('the loss is noticed', async () => !(await isSafe()))
  }

  await server.settle()
  await browse(server, 'a pause in upkeep', idle)
  await replace()
  results.add('import of the rebuilt files: seconds', OURS, importSeconds)
  results.add('rebuild: seconds', OURS, await seconds(rebuild))
  await server.settle()
  await browseDuringImport(server, 'local', 'a local import')
  await server.settle()
  await browse(server, 'a scrub', () => command('scrub', 'run'))
  await replace()
  await server.settle()
  await browse(server, 'a rebuild', rebuild)
  await server.destroy()
}

/** Runs all imports without a pause, and reads the video. */
async function inCgroup(program: string): Promise<void> {
  const cgroup = createCgroup(CGROUP_BYTES)
  let peakBytes = 0
  const sampler = setInterval(() => (peakBytes = Math.max(peakBytes, cgroup.anonymousBytes())), 100)
  try {
    const server = await startOurs(program, 3, cgroup.prefix)
    try {
      for (const job of ALL_IMPORTS.filter(canRun)) await runImport(server, job)
      await readVideo(server)
    } finally {
      await server.destroy()
    }
    report({
      ...{ bench: 'server: the jobs in a cgroup', unit: 'MB', value: peakBytes / 1e6 },
      target: `<= ${CGROUP_BYTES / 1e6}, and no process is killed`,
      reached: cgroup.kills() === 0,
    })
  } finally {
    clearInterval(sampler)
    await cgroup.remove()
  }
}

/** Prints a line for each must and aim. One whose baseline was not measured is not reached. */
function reportTargets(): void {
  for (const [name, limits] of Object.entries(TARGETS)) {
    const [job, unit] = name.split(': ') as [string, string]
    const value = results.median(name)
    if (Number.isNaN(value)) continue
    for (const [kind, [limit, program, figure = name]] of Object.entries(limits)) {
      const baseline = results.median(figure, program)
      report({
        ...{ bench: `server: ${job}`, unit, value, baseline },
        ...{ against: program === OURS ? figure : program, ratio: value / baseline, kind },
        ...{ target: `<= ${limit} x`, reached: value <= limit * baseline },
        ...{ minio: results.median(name, MINIO) || undefined, ...results.basis(name) },
      })
    }
  }
}

export async function run(): Promise<void> {
  if (!hasHardDisks() || versionOf('rclone', 'version', /v\d/) === undefined)
    return note('skipped, because it needs root on Linux, libfuse3-dev and rclone')
  const programs = await executables()
  const withMinio = WITH_PEERS && minio.version() !== undefined
  if (WITH_PEERS && !withMinio) note('MinIO is skipped, because it is not installed')
  if (!hasChromium) note('browser-photos is skipped, because Chromium is not installed')
  if (!hasPacerOption) note(`webdav-documents is skipped, because rclone lacks ${PACER_OPTION}`)
  client = memoryFolder()
  for (let n = 1; n <= ROUNDS; n++) {
    note(`round ${n}`)
    for (const [name, program] of programs) {
      await ourRound(name, program)
      if (JOBS.includes('one-disk')) await oneDisk(name, await startOurs(program, 1))
    }
    if (withMinio) await minioRound()
    if (withMinio && JOBS.includes('one-disk')) await oneDisk(MINIO, await startMinio(1))
  }
  const ours = programs.get(OURS)
  if (ours && JOBS.includes('upkeep')) await upkeep(ours)
  reportTargets()
  if (ours && JOBS.includes('cgroup')) await inCgroup(ours)
}
