/**
 * Disks that can fail, lose power and be replaced: ext4 on loop devices. Needs root and the right
 * to mount.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { canMount } from './small-disk.js'
import { cleanUp, tempDir } from './temp.js'

/**
 * EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, as xfstests uses it: all that was not synced
 * is lost, and each later call fails.
 */
const SHUTDOWN = `import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))`

const run = (program: string, ...args: string[]) => execFileSync(program, args, { stdio: 'pipe' })

/** Whether a {@link LoopDisk} can be made here. */
export function hasLoopDisks(): boolean {
  const works = (program: string, flag: string) => spawnSync(program, [flag]).status === 0
  return canMount() && works('losetup', '-f') && works('mkfs.ext4', '-V') && works('python3', '-V')
}

export class LoopDisk {
  /** An empty folder on the disk. */
  readonly folder: string
  readonly #mountPoint: string
  readonly #image: string
  readonly #sizeBytes: number

  constructor(sizeBytes: number) {
    const base = tempDir('dps-disk-')
    this.#sizeBytes = sizeBytes
    this.#image = join(base, 'image')
    this.#mountPoint = join(base, 'mnt')
    this.folder = join(this.#mountPoint, 'dps')
    mkdirSync(this.#mountPoint)
    cleanUp(() => this.unmount())
    this.replace()
  }

  /**
   * Drops all writes that were not synced, and fails every further operation until the disk is
   * mounted again.
   */
  fail(): void {
    run('python3', '-c', SHUTDOWN, this.#mountPoint)
  }

  /** Makes the file system read-only, as the kernel does after an error. */
  turnReadOnly(): void {
    run('mount', '-o', 'remount,errors=remount-ro', this.#mountPoint)
    const device = basename(run('findmnt', '-no', 'SOURCE', this.#mountPoint).toString().trim())
    writeFileSync(`/sys/fs/ext4/${device}/trigger_fs_error`, 'test')
  }

  /** Blocks all writes until the returned function is called. */
  hang(): () => void {
    run('fsfreeze', '-f', this.#mountPoint)
    const resume = () => void spawnSync('fsfreeze', ['-u', this.#mountPoint])
    cleanUp(resume)
    return resume
  }

  unmount(): void {
    spawnSync('umount', ['-l', this.#mountPoint])
  }

  mount(): void {
    run('mount', '-o', 'loop', this.#image, this.#mountPoint)
  }

  /** Mounts a new, empty disk in the same place. */
  replace(): void {
    this.unmount()
    rmSync(this.#image, { force: true })
    run('truncate', '-s', String(this.#sizeBytes), this.#image)
    run('mkfs.ext4', '-q', '-m', '0', this.#image)
    this.mount()
    mkdirSync(this.folder)
  }
}
