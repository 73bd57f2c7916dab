/**
 * A vault as the overflow of one node with a disk of 512 MiB, behind a line of 100 Mbit/s in each
 * direction with a round trip of 30 ms. The baseline is rclone, straight to the same store over the
 * same line. Each measure has a new node.
 *
 * `BENCH_OVERFLOW=write,read,small,change` selects the measures, and `BENCH_STORES=minio,garage`
 * the stores. `BENCH_SCALE=0.125` takes an eighth of the disk and of all sizes. `BENCH_DISK_MIB`
 * sets only the disk, and `BENCH_MBIT` the line. It needs root, to mount. conda-forge has the
 * programs: `micromamba create -p DIR -c conda-forge minio-server garage rclone`.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { S3Access } from '../test/support/s3-client.js'
import {
  type BenchNode,
  BIN,
  commandOf,
  execute,
  MIB,
  note,
  processorSeconds,
  randomFile,
  report,
  seconds,
  startNode,
  tempPath,
} from './harness.js'
import { garage, loginOf, minio, singleMinio, using, versionOf } from './s3-servers.js'
import { type LineShape, SlowLine } from './slow-line.js'

const SCALE = Number(process.env.BENCH_SCALE ?? 1)
const DISK_BYTES = Math.round(512 * SCALE) * MIB
const REAL_DISK_BYTES = Number(process.env.BENCH_DISK_MIB ?? DISK_BYTES / MIB) * MIB
const LINE: LineShape = {
  bitsPerSecond: 1e6 * Number(process.env.BENCH_MBIT ?? 100),
  roundTripMs: 30,
}
/**
 * Composed files are hashed ten minutes after their last change. S3 stores accept clocks that are
 * 15 minutes off.
 */
const LATER_MS = 11 * 60_000
/** The node has no work left if its vault is idle, and the line nearly silent, for this long. */
const QUIET_MS = 3_000
const QUIET_BYTES = 16 * 1024

const STORES = {
  minio: { version: minio.version, start: singleMinio },
  garage,
}

const MEASURES: Record<string, (trial: Trial) => Promise<void>> = {
  /**
   * Four times the disk. The clock stops when the last byte is in the store, not when the node has
   * taken it.
   */
  async write(trial) {
    const folder = folderOf(32, () => randomFile(DISK_BYTES / 8))
    const bytes = 4 * DISK_BYTES
    trial.slowDown()
    // The line limits rclone from the first second on, so a quarter of the files gives its rate.
    const direct = await seconds(() =>
      trial.rclone('copy', folder, 'store:bench/write', '--include', '[0-7]'),
    )
    const moved = trial.count()
    const stored = await seconds(async () => {
      const taken = await seconds(() => trial.rclone('copy', folder, 'node:files'))
      note(`  the node has taken all at ${(bytes / 1e6 / taken).toFixed(1)} MB/s`)
      await trial.dps('vault', 'run')
    })
    trial.compare('write', 'MB/s', bytes / 1e6 / stored, bytes / 4e6 / direct, '>= 0.7', 0.95)
    await trial.finishDelayedWork()
    trial.limit('uploaded', 'bytes for each byte written', moved().up / bytes, 1.15)
    trial.limit('downloaded', 'bytes for each byte written', moved().down / bytes, 1.15)
    fs.rmSync(folder, { recursive: true })
  },

  /** A file of twice the disk. */
  async read(trial) {
    const bytes = 2 * DISK_BYTES
    const file = randomFile(bytes)
    await trial.rclone('copyto', file, 'store:bench/read')
    await trial.putCold(file)
    trial.slowDown()
    const rateOf = async (source: string) => {
      const copy = tempPath('copy')
      const duration = await seconds(() => trial.rclone('copyto', source, copy))
      await execute('cmp', [file, copy])
      fs.rmSync(copy)
      return bytes / 1e6 / duration
    }
    const direct = await rateOf('store:bench/read')
    const moved = trial.count()
    trial.compare('read', 'MB/s', await rateOf('node:files/large'), direct, '>= 0.7', 0.95)
    note(`  downloaded for each byte read: ${(moved().down / bytes).toFixed(3)}`)
    fs.rmSync(file)
  },

  async small(trial) {
    const folder = folderOf(Math.round(5000 * SCALE), () => {
      const file = tempPath('small')
      fs.writeFileSync(file, randomBytes(20_000))
      return file
    })
    trial.slowDown()
    const direct = await seconds(() => trial.rclone('copy', folder, 'store:bench/small'))
    const own = await seconds(async () => {
      await trial.rclone('copy', folder, 'node:files')
      await trial.dps('vault', 'run')
    })
    trial.compare('small-files', 's', own, direct, '<= 0.5', 0.2)
  },

  /** 4 KiB in a cold file of six times the disk, through the mount. */
  async change(trial) {
    const file = randomFile(6 * DISK_BYTES)
    await trial.putCold(file)
    fs.rmSync(file)
    await trial.finishDelayedWork()
    trial.slowDown()
    const moved = trial.count()
    const folder = tempPath('mnt')
    fs.mkdirSync(folder)
    await trial.dps('mount', folder)
    const block = [
      `seek=${(3 * DISK_BYTES) / 4096 + 1}`,
      'bs=4096',
      'count=1',
      'conv=notrunc,fsync',
    ]
    await execute('dd', ['if=/dev/urandom', `of=${folder}/files/large`, ...block]).finally(() =>
      trial.dps('umount', folder),
    )
    await trial.finishDelayedWork()
    const { up, down } = moved()
    note(`  uploaded ${(up / MIB).toFixed(1)} MiB, downloaded ${(down / MIB).toFixed(1)} MiB`)
    trial.limit('change', 'MiB moved', (up + down) / MIB, 20, 5)
  },
}

export async function run(): Promise<void> {
  const rclone = versionOf('rclone', 'version', /\d+\.\d+\.\d+/)
  if (rclone === undefined) return note('skipped, because rclone is not installed')
  if (process.getuid?.() !== 0) return note('skipped, because only root can mount a small disk')
  note(`rclone ${rclone}; a disk of ${REAL_DISK_BYTES / MIB} MiB`)
  note(
    `the line is a shaping proxy: ${LINE.bitsPerSecond / 1e6} Mbit/s in each direction, round trips of ${LINE.roundTripMs} ms`,
  )
  for (const store of process.env.BENCH_STORES?.split(',') ?? Object.keys(STORES)) {
    const { version, start } = STORES[store as keyof typeof STORES]
    if (version() === undefined) {
      note(`skipped ${store}, because it is not installed`)
      continue
    }
    await using(start(), async ({ access }) => {
      for (const name of process.env.BENCH_OVERFLOW?.split(',') ?? Object.keys(MEASURES)) {
        note(`${store} ${version()}: ${name}`)
        const trial = new Trial(store, access, await SlowLine.to(access.endpoint))
        await trial.start(name)
        await MEASURES[name]!(trial)
        await trial.end()
      }
    })
  }
  process.exit(0)
}

/**
 * A node on a small disk, with its overflow behind a line. The line is fast until {@link slowDown}.
 */
class Trial {
  readonly #store: string
  readonly #storeAccess: S3Access
  readonly #line: SlowLine
  readonly #disk = tempPath('disk')
  #node!: BenchNode
  #nodeAccess!: S3Access
  #laterMs = 0

  constructor(store: string, access: S3Access, line: SlowLine) {
    this.#store = store
    this.#storeAccess = { ...access, endpoint: line.url }
    this.#line = line
  }

  async start(name: string): Promise<void> {
    const image = `${this.#disk}.img`
    fs.mkdirSync(this.#disk)
    execFileSync('truncate', ['-s', `${REAL_DISK_BYTES}`, image])
    execFileSync('mkfs.ext4', ['-q', '-m', '0', image])
    execFileSync('mount', ['-o', 'loop', image, this.#disk])
    process.prependListener('exit', this.#unmount)
    await this.#startNode()
    const location = [`s3://bench/vault-${name}`, '--endpoint', this.#line.url]
    await this.dps('vault', 'add', 'cloud', ...location, '--overflow')
    await this.dps('mkdir', '/files')
  }

  async end(): Promise<void> {
    await this.#stopNode()
    this.#unmount()
    fs.rmSync(`${this.#disk}.img`)
  }

  readonly #unmount = () => void spawnSync('umount', ['-l', this.#disk])

  async #startNode(): Promise<void> {
    const clock = `${this.#disk}.cjs`
    fs.writeFileSync(clock, `const { now } = Date; Date.now = () => now() + ${this.#laterMs}`)
    const env = { NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --require ${clock}` }
    this.#node = await startNode({ dataDir: path.join(this.#disk, 'node'), env })
    this.#nodeAccess = await this.#node.client.s3.createKey({})
  }

  #stopNode(): Promise<void> {
    note(`  CPU time of the node: ${processorSeconds(this.#node.pid).toFixed(1)} s`)
    return this.#node.stop()
  }

  slowDown(): void {
    this.#line.shape = LINE
  }

  /** Returns a function that gives the bytes on the line since now. */
  count(): () => { up: number; down: number } {
    const { up, down } = this.#line
    const before = { up: up.bytes, down: down.bytes }
    return () => ({ up: up.bytes - before.up, down: down.bytes - before.down })
  }

  dps(...args: string[]): Promise<string> {
    const env = { ...loginOf(this.#storeAccess), DPS_PATH: this.#node.dataDir }
    return execute(...commandOf(BIN, args), env)
  }

  /** With its defaults, but it hides no failure. It has the remotes `store` and `node`. */
  rclone(...args: string[]): Promise<string> {
    const config = `${this.#disk}.conf`
    const remote = (name: string, { endpoint, id, secret }: S3Access) =>
      `[${name}]\ntype = s3\nprovider = Other\nendpoint = ${endpoint}\naccess_key_id = ${id}\nsecret_access_key = ${secret}\n`
    fs.writeFileSync(config, remote('store', this.#storeAccess) + remote('node', this.#nodeAccess))
    return execute('rclone', [...args, '--config', config, '--retries', '1'], { AWS_CA_BUNDLE: '' })
  }

  /** Afterwards, only the store has bytes of `/files/large`. */
  async putCold(file: string): Promise<void> {
    await this.rclone('copyto', file, 'node:files/large')
    await this.dps(
      'policy',
      'set',
      'cold',
      '--replicas',
      '1',
      '--cold-after',
      '1s',
      '--vault',
      'cloud',
    )
    await this.dps('policy', 'apply', '/files', 'cold')
    while (Number((await this.#vault()).summary!.coldBytes) < fs.statSync(file).size)
      await sleep(250)
    await this.dps('vault', 'run')
    await this.#quiet()
    await this.dps('gc', '--all')
  }

  /**
   * Cooling, backup, and hashing. For the last, the node starts again with a clock that is ahead.
   */
  async finishDelayedWork(): Promise<void> {
    await this.#quiet()
    await this.#stopNode()
    this.#laterMs += LATER_MS
    await this.#startNode()
    await this.#quiet()
    await this.dps('vault', 'run')
    await this.#quiet()
  }

  async #quiet(): Promise<void> {
    for (let isQuiet = false; !isQuiet; ) {
      const moved = this.count()
      await sleep(QUIET_MS)
      isQuiet = moved().up + moved().down < QUIET_BYTES && !(await this.#vault()).activity
    }
  }

  async #vault() {
    return (await this.#node.client.vaults.listVaults({})).vaults[0]!
  }

  compare(
    name: string,
    unit: string,
    value: number,
    baseline: number,
    target: string,
    aim: number,
  ): void {
    const [ratio, limit] = [value / baseline, Number(target.slice(3))]
    const reached = target.startsWith('<') ? ratio <= limit : ratio >= limit
    const figures = { unit, value, baseline, against: 'rclone', ratio }
    report({ bench: `overflow-${name}`, store: this.#store, ...figures, target, reached, aim })
  }

  limit(name: string, unit: string, value: number, limit: number, aim?: number): void {
    const verdict = { target: `<= ${limit}`, reached: value <= limit, aim }
    report({ bench: `overflow-${name}`, store: this.#store, unit, value, ...verdict })
  }
}

/** A folder whose files are named by their numbers. */
function folderOf(count: number, newFile: () => string): string {
  const folder = tempPath('files')
  fs.mkdirSync(folder)
  for (let n = 0; n < count; n++) fs.renameSync(newFile(), path.join(folder, `${n}`))
  return folder
}
