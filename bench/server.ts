/**
 * What a household does with one server on simulated hard disks: it imports a video, photos and
 * documents, and reads them from cold disks. The executable runs beside that of 0.3.0 and MinIO.
 *
 * With three disks, the system disk is a fast one. CPU time and flushes include the background work
 * that follows a job. Needs what `hard-disk.ts` needs, and rclone. MinIO is optional.
 *
 * `BENCH_PARTS` selects from "jobs one-disk background cgroup".
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { S3Access } from '../test/support/s3-client.js'
import { createCgroup } from './cgroup.js'
import { until } from './cluster-meter.js'
import { buildEarlier, buildExecutable } from './earlier-build.js'
import { HardDisk, hasHardDisks, memoryFolder } from './hard-disk.js'
import {
  execute,
  MIB,
  median,
  note,
  percentile,
  processorSeconds,
  report,
  rssAnon,
  seconds,
  startNode,
  sum,
  tempPath,
} from './harness.js'
import { minio, singleMinio, versionOf } from './s3-servers.js'

const RELEASE_COMMIT = process.env.BENCH_COMMIT ?? '55ab828d'
const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const PARTS = (process.env.BENCH_PARTS ?? 'jobs one-disk background cgroup').split(' ')
const PHOTOS = 100
/** So small that the system disk stores only metadata. A large one would be a fourth, fast disk. */
const SYSTEM_DISK = '4GiB'
const CGROUP_BYTES = 1e9
/** A server is at rest if it uses less than a tenth of a core for this long. */
const SETTLE_MS = 7_000
/** Time after a job by which a node has released its memory. */
const REST_MS = 25_000
const LONG_MS = 600_000

/** The figures of one round, by name. */
type Figures = Record<string, number>

/** The largest allowed ratio to 0.3.0, and the ratio to MinIO that we aim for. */
const TARGETS: Record<string, { unit: string; must: number; aim?: number }> = {
  'put of a video of 512 MiB': { unit: 's', must: 0.65, aim: 0.8 },
  'put -r of 100 photos of 3 MB': { unit: 's', must: 0.45, aim: 0.9 },
  'the photos with rclone': { unit: 's', must: 0.5, aim: 1.3 },
  'CPU time for video, photos and documents': { unit: 's', must: 0.45 },
  'get of the video from cold disks': { unit: 's', must: 0.7, aim: 0.5 },
  'memory at rest': { unit: 'MB', must: 1.1 },
  'one disk: 1,000 documents with rclone': { unit: 's', must: 0.7, aim: 0.9 },
}

interface Server {
  pid: number
  disks: HardDisk[]
  access: S3Access
  put(name: string): Promise<unknown>
  get(name: string): Promise<unknown>
  destroy(): Promise<void>
}

let client = ''
const local = (name: string) => path.join(client, name)

function writeFiles(name: string, count: number, sizeBytes: number, perFolder = count): void {
  for (let n = 0; n < count; n++) {
    const folder = path.join(local(name), perFolder < count ? `${Math.floor(n / perFolder)}` : '')
    fs.mkdirSync(folder, { recursive: true })
    fs.writeFileSync(path.join(folder, `${n}`), randomBytes(sizeBytes))
  }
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

const upload = (access: S3Access, name: string) =>
  rclone(access, 'copy', local(name), `:s3:bench/${name}`)

async function settle(pid: number): Promise<void> {
  const isQuiet = async () => {
    const before = processorSeconds(pid)
    await sleep(SETTLE_MS)
    return processorSeconds(pid) - before < SETTLE_MS / 10_000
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
  if (count > 1) await command('disk', 'protect', ...disks.map(({ folder }) => folder))
  const { endpoint, id, secret } = await node.client.s3.createKey({})
  const access = { endpoint, id, secret }
  await rclone(access, 'mkdir', ':s3:bench')
  await settle(node.pid)
  return {
    ...{ pid: node.pid, disks, access, command, api: node.api, client: node.client },
    put: (name: string) => command('put', '-r', local(name), `/${name}`),
    get: (name: string) => command('get', `/${name}`, '-o', local('back')),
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
    ...{ pid: pids[0]!, disks, access },
    put: (name) => upload(access, name),
    get: (name) => rclone(access, 'copy', `:s3:bench/${name}`, local('back')),
    async destroy() {
      await destroy()
      for (const disk of disks) disk.destroy()
    },
  }
}

/** Runs a job and the background work that follows, and notes their costs. */
async function measure({ pid, disks }: Server, name: string, job: () => Promise<unknown>) {
  const totals = () => {
    const all = disks.map((disk) => disk.counters())
    const of = (key: keyof (typeof all)[number]) => sum(all.map((each) => each[key]))
    const counters = { flushes: of('flushes'), writtenMB: of('writtenMB'), readMB: of('readMB') }
    return { cpu: processorSeconds(pid), ...counters, readSeeks: of('readSeeks') }
  }
  const before = totals()
  const tookSeconds = await seconds(job)
  if (!name.startsWith('get')) await settle(pid)
  const costs = Object.entries(totals()).map(
    ([key, value]) => [key, value - before[key as keyof typeof before]] as const,
  )
  const text = costs.map(([key, value]) => `${key} ${Math.round(10 * value) / 10}`).join(', ')
  note(`  ${name}: ${tookSeconds.toFixed(1)} s, ${text}`)
  return { seconds: tookSeconds, cpu: costs[0]![1] }
}

async function jobs(server: Server): Promise<Figures> {
  const put = (name: string) => measure(server, `put ${name}`, () => server.put(name))
  const [video, photos, documents] = [
    await put('video'),
    await put('photos'),
    await put('documents'),
  ]
  const overS3 = await measure(server, 'rclone photos', () => upload(server.access, 'more-photos'))
  for (const disk of server.disks) disk.cool()
  const read = await measure(server, 'get video', () => server.get('video'))
  await execute('diff', ['-r', local('video'), local('back')])
  fs.rmSync(local('back'), { recursive: true })
  return {
    'put of a video of 512 MiB': video.seconds,
    'put -r of 100 photos of 3 MB': photos.seconds,
    'the photos with rclone': overS3.seconds,
    'CPU time for video, photos and documents': video.cpu + photos.cpu + documents.cpu,
    'get of the video from cold disks': read.seconds,
  }
}

async function round(start: (disks: number) => Promise<Server>, rests: boolean): Promise<Figures> {
  const figures: Figures = {}
  if (PARTS.includes('jobs')) {
    const server = await start(3)
    Object.assign(figures, await jobs(server))
    if (rests)
      figures['memory at rest'] = await sleep(REST_MS).then(() => rssAnon(server.pid) / 1e6)
    await server.destroy()
  }
  if (PARTS.includes('one-disk')) {
    const server = await start(1)
    const job = () => upload(server.access, 'documents')
    const { seconds } = await measure(server, 'rclone documents', job)
    figures['one disk: 1,000 documents with rclone'] = seconds
    await server.destroy()
  }
  return figures
}

async function compare(program: string): Promise<void> {
  const release = RELEASE_COMMIT === 'none' ? undefined : buildEarlier(RELEASE_COMMIT)
  const earlier = release && buildExecutable(release)
  const starts = {
    ours: (disks: number) => startOurs(program, disks),
    '0.3.0': earlier && ((disks: number) => startOurs(earlier, disks)),
    MinIO: minio.version() && startMinio,
  }
  const rounds = new Map<string, Figures[]>()
  for (let n = 0; n < ROUNDS; n++) {
    for (const [name, start] of Object.entries(starts)) {
      note(`${name}, round ${n + 1}${start ? '' : ': skipped'}`)
      if (start)
        rounds.set(name, [...(rounds.get(name) ?? []), await round(start, name !== 'MinIO')])
    }
  }
  for (const [bench, { unit, must, aim }] of Object.entries(TARGETS)) {
    const [value, baseline, rival] = Object.keys(starts).map((name) =>
      median(rounds.get(name)?.flatMap((figures) => figures[bench] ?? []) ?? []),
    ) as [number, number, number]
    if (Number.isNaN(value)) continue
    report({
      ...{ bench: `server: ${bench}`, unit, value, baseline, against: '0.3.0' },
      ...{ ratio: value / baseline, minio: rival, ofMinio: value / rival, aimOfMinio: aim },
      target: `<= ${must} x`,
      reached: value <= must * baseline,
    })
  }
}

/** Lists a folder and reads cold photos during each background job, and times a rebuild. */
async function background(program: string): Promise<void> {
  const server = await startOurs(program, 3)
  const { api, disks, command, pid } = server
  let importSeconds = 0
  for (const name of ['photos', 'video']) importSeconds += await seconds(() => server.put(name))
  const timed = async (action: () => Promise<unknown>) => 1000 * (await seconds(action))
  const list = async () => {
    for await (const _ of server.client.namespace.listPath({ path: '/photos' }));
  }
  const read = async (n: number) => {
    const headers = { authorization: `Bearer ${api.token}` }
    const response = await fetch(`${api.url}/v1/files/photos/${n}`, { headers })
    await response.arrayBuffer()
    if (!response.ok) throw new Error(`photo ${n}: status ${response.status}`)
  }
  /** Reads each photo at most once. */
  const browse = async (name: string, job: () => Promise<unknown>) => {
    await settle(pid)
    for (const disk of disks) disk.cool()
    let isOver = false
    const running = seconds(job).finally(() => (isOver = true))
    const times = { 'listing a folder': [] as number[], 'reading a cold photo': [] as number[] }
    for (let n = 0; n < PHOTOS && !isOver; n++) {
      times['listing a folder'].push(await timed(list))
      times['reading a cold photo'].push(await timed(() => read((37 * n) % PHOTOS)))
      await sleep(100)
    }
    note(`  ${name}: ${(await running).toFixed(1)} s`)
    return { times }
  }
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

  const idle = await browse('idle', () => sleep(10_000))
  await replace()
  const rebuildSeconds = await seconds(rebuild)
  const during = {
    'an import': await browse('import', () => server.put('more-photos')),
    'a scrub': await browse('scrub', () => command('scrub', 'run')),
    'a rebuild': await replace().then(() => browse('rebuild', rebuild)),
  }
  await server.destroy()
  for (const [job, { times }] of Object.entries(during)) {
    for (const action of Object.keys(times) as (keyof typeof times)[]) {
      const [value, baseline] = [percentile(times[action], 95), percentile(idle.times[action], 95)]
      report({
        ...{ bench: `server: ${action} during ${job}, p95`, unit: 'ms', value, baseline },
        ...{ against: 'the idle server', ratio: value / baseline, samples: times[action].length },
        ...{ target: '<= 5 x', reached: value <= 5 * baseline },
      })
    }
  }
  report({
    ...{ bench: 'server: rebuilding a replaced disk', unit: 's', value: rebuildSeconds },
    ...{ baseline: importSeconds, against: 'importing the same files' },
    ...{ ratio: rebuildSeconds / importSeconds, target: '<= 1 x' },
    reached: rebuildSeconds <= importSeconds,
  })
}

async function inCgroup(program: string): Promise<void> {
  const cgroup = createCgroup(CGROUP_BYTES)
  let peakBytes = 0
  const sampler = setInterval(() => (peakBytes = Math.max(peakBytes, cgroup.anonymousBytes())), 100)
  try {
    const server = await startOurs(program, 3, cgroup.prefix)
    await jobs(server).finally(server.destroy)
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

export async function run(): Promise<void> {
  if (!hasHardDisks() || versionOf('rclone', 'version', /v\d/) === undefined)
    return note('skipped, because it needs root on Linux, libfuse3-dev and rclone')
  const program = buildExecutable()
  process.env.XDG_DATA_HOME = tempPath('programs')
  client = memoryFolder()
  writeFiles('video', 1, 512 * MIB)
  for (const name of ['photos', 'more-photos']) writeFiles(name, PHOTOS, 3e6)
  writeFiles('documents', 1000, 20_000, 20)
  if (PARTS.includes('jobs') || PARTS.includes('one-disk')) await compare(program)
  if (PARTS.includes('background')) await background(program)
  if (PARTS.includes('cgroup')) await inCgroup(program)
}
