/**
 * A mount on a laptop that is far from its drive, as a device and as a spare without space for
 * files. It needs root.
 *
 * `BENCH_SLOWER=5` makes the line five times slower in both delay and rate, so that CPU time counts
 * a fifth on a busy machine. `BENCH_LAPTOPS` selects from `device,spare`, and `BENCH_JOBS`
 * from `git,video`.
 */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { FarLine, type Side } from './far-line.js'
import {
  BIN,
  commandOf,
  execute,
  note,
  randomFile,
  report,
  startNode,
  tempPath,
} from './harness.js'

const SLOWER = Number(process.env.BENCH_SLOWER ?? 1)
const FAR = { roundTripMs: 80 * SLOWER, bitsPerSecond: 50e6 / SLOWER }
const NEAR = { roundTripMs: 1, bitsPerSecond: 1e9 }
const PAUSE_MS = 1000 * Number(process.env.BENCH_PAUSE ?? 60)
const VIDEO_BYTES = 100e6
const LAPTOPS = (process.env.BENCH_LAPTOPS ?? 'device,spare').split(',')
const JOBS = (process.env.BENCH_JOBS ?? 'git,video').split(',')

type Figures = { roundTrips?: number; share?: number }

export async function run(): Promise<void> {
  if (process.platform !== 'linux' || process.getuid!() !== 0)
    return note('skipped, because only root on Linux can make network namespaces')
  for (const kind of ['device', 'spare'] as const) {
    if (!LAPTOPS.includes(kind)) continue
    const { roundTrips, share } = await measure(kind)
    if (roundTrips !== undefined) {
      report({
        bench: `far mount, ${kind}: a second git status of 1,000 files`,
        unit: 'round trips',
        value: roundTrips,
        target: '<= 20',
        reached: roundTrips <= 20,
        ...FAR,
      })
    }
    if (share !== undefined) {
      report({
        bench: `far mount, ${kind}: read a video`,
        unit: 'share of the line',
        value: share,
        target: '>= 0.8',
        reached: share >= 0.8,
        ...FAR,
      })
    }
  }
}

async function measure(kind: 'device' | 'spare'): Promise<Figures> {
  const line = await FarLine.create(FAR)
  const start = (side: Side) =>
    startNode({ prefix: line.prefix(side), listen: '/ip4/0.0.0.0/tcp/4101' })
  const home = await start('home')
  const spare = kind === 'spare' ? await start('away') : undefined
  const dataDirs = { home: home.dataDir, away: spare?.dataDir ?? tempPath('device') }
  const dps = (side: Side, ...args: string[]) => {
    const [command, ...words] = [...line.prefix(side), ...commandOf(BIN, args).flat()]
    return execute(command!, [...words, '--data-dir', dataDirs[side]])
  }
  const folder = tempPath('mnt')
  const unmount = () => void spawnSync('umount', ['-l', folder])
  fs.mkdirSync(folder)
  process.prependListener('exit', unmount)
  try {
    if (JOBS.includes('git')) await dps('home', 'put', '-r', await repository(), '/project')
    if (JOBS.includes('video')) await dps('home', 'put', randomFile(VIDEO_BYTES), '/video')
    if (kind === 'device') {
      const { code } = JSON.parse(await dps('home', 'device', 'invite', '--json'))
      await dps('away', 'device', 'join', code)
    } else {
      const token = (await dps('home', 'cluster', 'invite')).trim()
      await dps('away', 'cluster', 'join', '--part-time', '--capacity', '1KB', token)
    }
    await dps('away', 'mount', folder)
    const figures: Figures = {}
    // The video comes first, because TCP starts more slowly after the line's delay has changed.
    if (JOBS.includes('video')) {
      const ms = await timed('dd', `if=${folder}/video`, 'of=/dev/null', 'bs=128K')
      figures.share = (8000 * VIDEO_BYTES) / ms / FAR.bitsPerSecond
    }
    if (JOBS.includes('git')) figures.roundTrips = await secondStatus(line, `${folder}/project`)
    return figures
  } finally {
    unmount()
    await spare?.destroy()
    await home.destroy()
  }
}

/** Creates a Git repository of 1,000 files in 50 folders. */
async function repository(): Promise<string> {
  const folder = tempPath('project')
  for (let n = 0; n < 1000; n++) {
    const file = path.join(folder, `d${n % 50}`, `f${n}`)
    fs.mkdirSync(path.dirname(file), { recursive: true })
    fs.writeFileSync(file, randomBytes(4096))
    fs.utimesSync(file, 1.6e9, 1.6e9)
  }
  const git = (words: string) => execute('git', ['-C', folder, ...words.split(' ')])
  await git('init -q')
  await git('add .')
  await git('-c user.name=a -c user.email=a@example.org commit -qm a')
  await git('repack -adq')
  return folder
}

/** Returns the round trips that `git status` waits for: its time, less that on a short line. */
async function secondStatus(line: FarLine, folder: string): Promise<number> {
  const status = () => timed('git', '-C', folder, 'status', '--short')
  line.reshape(NEAR)
  // The first run records the mount's inode numbers in the index.
  await status()
  await sleep(PAUSE_MS)
  const nearMs = await status()
  line.reshape(FAR)
  await sleep(PAUSE_MS)
  return Math.round(((await status()) - nearMs) / (FAR.roundTripMs - NEAR.roundTripMs))
}

async function timed(command: string, ...args: string[]): Promise<number> {
  const startMs = performance.now()
  await execute(command, args)
  const ms = performance.now() - startMs
  note(`${command}: ${Math.round(ms)} ms`)
  return ms
}
