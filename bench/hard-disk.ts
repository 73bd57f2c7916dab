/**
 * Simulated hard disks: ext4 on the model in `hard-disk.c`, with the contents in memory. Needs root
 * on Linux, a C compiler and libfuse 3 (Debian: libfuse3-dev).
 */
import { execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { ROOT, tempPath } from './harness.js'

const SIZE_BYTES = 16 * 2 ** 30

const run = (program: string, ...words: string[]) =>
  execFileSync(program, words, { encoding: 'utf8' }).trim()

const mounted = new Set<string>()
// The harness can remove its folder only after this.
process.prependListener('exit', () => [...mounted].reverse().forEach(unmount))

function unmount(point: string): void {
  if (mounted.delete(point)) spawnSync('umount', ['-l', point])
}

let model: string | undefined

/** Whether a {@link HardDisk} can be made here. */
export function hasHardDisks(): boolean {
  if (process.platform !== 'linux' || process.getuid!() !== 0) return false
  return spawnSync('pkg-config', ['--exists', 'fuse3']).status === 0
}

function buildModel(): string {
  const program = tempPath('hard-disk')
  const flags = run('pkg-config', '--cflags', '--libs', 'fuse3').split(' ')
  run('cc', '-O2', '-o', program, path.join(ROOT, 'bench/hard-disk.c'), ...flags)
  return program
}

/** Returns a new folder whose files are held in memory. */
export function memoryFolder(): string {
  const folder = tempPath('memory')
  fs.mkdirSync(folder)
  run('mount', '-t', 'tmpfs', '-o', 'size=80%', 'tmpfs', folder)
  mounted.add(folder)
  return folder
}

export class HardDisk {
  /** An empty folder on the disk. */
  readonly folder: string
  readonly #point: string
  readonly #image = memoryFolder()
  readonly #fuse = tempPath('fuse')

  constructor(point = tempPath('disk')) {
    model ??= buildModel()
    this.#point = point
    const bytes = path.join(this.#image, 'bytes')
    for (const each of [point, this.#fuse]) fs.mkdirSync(each, { recursive: true })
    run('truncate', '-s', `${SIZE_BYTES}`, bytes)
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', bytes)
    execFileSync(model, [bytes, this.#fuse], { stdio: 'ignore' })
    mounted.add(this.#fuse)
    const device = run('losetup', '--show', '-f', '--direct-io=on', path.join(this.#fuse, 'disk'))
    run('mount', '-o', 'noatime', device, point)
    mounted.add(point)
    run('losetup', '-d', device)
    // Linux's defaults for a SATA disk.
    const queue = `/sys/block/${path.basename(device)}/queue`
    fs.writeFileSync(`${queue}/read_ahead_kb`, '128')
    fs.writeFileSync(`${queue}/rotational`, '1')
    this.folder = path.join(point, 'data')
    fs.mkdirSync(this.folder)
  }

  /** Writes what is pending, and returns the totals since the disk was made. */
  counters(): Record<'flushes' | 'writtenMB' | 'readMB' | 'readSeeks', number> {
    run('sync', '-f', this.#point)
    return JSON.parse(fs.readFileSync(path.join(this.#fuse, 'stats'), 'utf8'))
  }

  /** Drops the disk's files from the page cache. */
  cool(): void {
    const drop = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none']
    // A database may delete a file in the meantime.
    spawnSync('find', [this.folder, '-type', 'f', '-size', '+0', '-exec', ...drop, ';'])
  }

  /** Destroys this disk, and mounts a new one in its place. */
  replace(): HardDisk {
    this.destroy()
    return new HardDisk(this.#point)
  }

  destroy(): void {
    for (const each of [this.#point, this.#fuse, this.#image]) unmount(each)
  }
}
