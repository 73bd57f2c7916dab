/**
 * The mounted folder beside the commands that do the same, beside the local disk, and beside the
 * baseline's mount. Each cold measure begins with a new mount, so that the kernel has nothing in its
 * cache.
 */
import { spawnSync } from 'node:child_process'
import { randomFillSync } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { BASELINE, buildBaseline } from './builds.js'
import { RATE_RATIO_MIN } from './comparison.js'
import {
  type BenchNode,
  BIN,
  type Measure,
  MIB,
  median,
  note,
  ROOT,
  ROUNDS,
  randomFile,
  report,
  startNode,
  tempPath,
} from './harness.js'

const FILE_BYTES = 256 * MIB
const RANDOM_BYTES = 64 * MIB
const RANDOM_MS = 2_000
const SMALL_FILES = 10_000
const LISTED_FILES = 10_000

export async function run(): Promise<void> {
  const benches: MountBench[] = []
  try {
    for (const bin of [BIN, buildBaseline() ?? []].flat())
      benches.push(new MountBench(await startNode({ bin }), bin))
    // The two builds take turns, so that a change in the machine's speed affects both.
    for (let round = 0; round < ROUNDS; round++) for (const each of benches) each.sequential(round)
    for (const job of ['speeds', 'random', 'smallFiles', 'listing', 'project'] as const)
      for (const each of benches) each[job]()
  } finally {
    for (const each of benches) await each.destroy()
  }
  const [own, earlier] = benches
  for (const [at, measure] of own!.measures.entries()) {
    report(measure)
    if (earlier !== undefined) reportBeside(measure, earlier.measures[at]!.value)
  }
}

/** Reports a measure as a share of the baseline's rate. */
function reportBeside({ bench, unit, value, target }: Measure, baseline: number): void {
  const ratio = target.startsWith('<') ? baseline / value : value / baseline
  const verdict = { ratio, target: `>= ${RATE_RATIO_MIN}`, reached: ratio >= RATE_RATIO_MIN }
  report({
    bench: `${bench} beside ${BASELINE}`,
    unit,
    value,
    baseline,
    against: BASELINE,
    ...verdict,
  })
}

class MountBench {
  readonly measures: Measure[] = []
  readonly #node: BenchNode
  readonly #bin: string
  readonly #folder = tempPath('mnt')
  /** Megabytes per second in each round. */
  readonly #speeds: Record<'read' | 'got' | 'written' | 'published', number[]> = {
    read: [],
    got: [],
    written: [],
    published: [],
  }

  constructor(node: BenchNode, bin: string) {
    this.#node = node
    this.#bin = bin
    fs.mkdirSync(this.#folder)
  }

  async destroy(): Promise<void> {
    this.unmount()
    await this.#node.destroy()
  }

  #command(...args: string[]): void {
    must(process.execPath, this.#bin, ...args, '--data-dir', this.#node.dataDir)
  }

  unmount(): void {
    spawnSync('umount', ['-l', this.#folder])
  }

  #remount(): void {
    this.unmount()
    this.#command('mount', this.#folder)
  }

  #at(...names: string[]): string {
    return path.join(this.#folder, ...names)
  }

  sequential(round: number): void {
    const buffer = Buffer.allocUnsafe(MIB)
    const { read, got, written, published } = this.#speeds
    const other = Buffer.allocUnsafe(FILE_BYTES)
    const write = () => {
      const file = fs.openSync(this.#at('big'), 'w')
      for (let at = 0; at < FILE_BYTES; at += MIB) fs.writeSync(file, other, at, MIB)
      fs.fsyncSync(file)
      fs.closeSync(file)
    }
    const source = randomFile(FILE_BYTES)
    randomFillSync(other)
    this.#remount()
    // The second measurement finds the disk busy, so the order alternates.
    const works = [
      () => published.push(speed(() => this.#command('publish', '-Q', source))),
      () => written.push(speed(write)),
    ]
    for (const work of round % 2 === 0 ? works : works.reverse()) work()
    note(`write ${written.at(-1)}, publish ${published.at(-1)}`)
    got.push(speed(() => this.#command('get', '/big', '-o', tempPath('got'))))
    this.#remount()
    read.push(
      speed(() => {
        const file = fs.openSync(this.#at('big'), 'r')
        while (fs.readSync(file, buffer) > 0);
        fs.closeSync(file)
      }),
    )
    fs.rmSync(source)
  }

  speeds(): void {
    const { read, got, written, published } = this.#speeds
    this.measures.push(compare('mount-read', 'MB/s', median(read), median(got), 'get -o'))
    this.measures.push(
      compare('mount-write', 'MB/s, with fsync', median(written), median(published), 'publish'),
    )
  }

  /** Past the kernel's cache, from the memory of the mount. */
  random(): void {
    const flags = fs.constants.O_RDONLY | fs.constants.O_DIRECT
    const buffer = Buffer.allocUnsafeSlow(4096)
    const file = fs.openSync(this.#at('big'), flags)
    const read = (at: number) => fs.readSync(file, buffer, 0, 4096, at)
    for (let at = 0; at < RANDOM_BYTES; at += 4096) read(at)
    let count = 0
    const startedAt = performance.now()
    for (; performance.now() - startedAt < RANDOM_MS; count++) {
      read(Math.floor((Math.random() * RANDOM_BYTES) / 4096) * 4096)
    }
    fs.closeSync(file)
    const value = count / ((performance.now() - startedAt) / 1000)
    const unit = 'random reads of 4 KiB a second'
    this.measures.push({
      bench: 'mount-random',
      unit,
      value,
      target: '>= 15000',
      reached: value >= 15_000,
    })
  }

  smallFiles(): void {
    const source = smallFiles(SMALL_FILES)
    const archive = tempPath('archive.tar')
    must('tar', 'cf', archive, '-C', source, '.')
    fs.mkdirSync(this.#at('small'))
    const seconds = timed(() => must('tar', 'xf', archive, '-C', this.#at('small')))
    const value = SMALL_FILES / seconds
    const unit = 'files a second by tar'
    this.measures.push({
      bench: 'mount-small',
      unit,
      value,
      target: '>= 500',
      reached: value >= 500,
    })
  }

  listing(): void {
    this.#command('put', '-rq', smallFiles(LISTED_FILES), '/many')
    const seconds = [0, 1, 2].map(() => {
      this.#remount()
      return timed(() => must('ls', '-l', this.#at('many')))
    })
    const value = median(seconds)
    const unit = `s for ls -l of ${LISTED_FILES} files, cold`
    this.measures.push({
      bench: 'mount-list',
      unit,
      value,
      target: '<= 0.5',
      reached: value <= 0.5,
    })
  }

  /** Clones this project and builds it. Its packages stay on the local disk in both cases. */
  project(): void {
    this.#remount()
    const local = cloneAndBuild(tempPath('project'))
    const mounted = cloneAndBuild(this.#at('project'))
    const [value, baseline] = [mounted.clone + mounted.build, local.clone + local.build]
    const ratio = value / baseline
    this.measures.push({
      bench: 'mount-project',
      unit: 's for git clone and build',
      value,
      baseline,
      against: 'the local disk',
      ratio,
      target: '<= 4',
      reached: ratio <= 4,
      clone: mounted.clone,
      localClone: local.clone,
    })
  }
}

/** Returns the seconds of both steps. */
function cloneAndBuild(folder: string): { clone: number; build: number } {
  const clone = timed(() => must('git', 'clone', '-q', '--depth=1', `file://${ROOT}`, folder))
  fs.symlinkSync(path.join(ROOT, 'node_modules'), path.join(folder, 'node_modules'))
  const build = timed(() => must(process.execPath, path.join(folder, 'scripts/build.mjs')))
  return { clone, build }
}

function compare(bench: string, unit: string, value: number, baseline: number, against: string) {
  const ratio = value / baseline
  return { bench, unit, value, baseline, against, ratio, target: '>= 0.7', reached: ratio >= 0.7 }
}

function smallFiles(count: number): string {
  const folder = tempPath('files')
  fs.mkdirSync(folder)
  for (let i = 0; i < count; i++)
    fs.writeFileSync(path.join(folder, `file${i}`), `${i} `.repeat(200))
  return folder
}

function must(command: string, ...args: string[]): void {
  const { status, stderr } = spawnSync(command, args, { encoding: 'utf8', maxBuffer: 64 * MIB })
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`)
}

function timed(work: () => void): number {
  const startedAt = performance.now()
  work()
  return (performance.now() - startedAt) / 1000
}

/** Megabytes (10^6) a second. */
function speed(work: () => void): number {
  return FILE_BYTES / 1e6 / timed(work)
}
