/**
 * Disks that can fail, lose power and be replaced: ext4 on loop devices. Needs root and the right
 * to mount.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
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
  #mountPoint: string
  readonly #image: string
  readonly #sizeBytes: number
  #hasFailed = false

  /** @param mountPoint where to mount the disk. By default, it gets a folder of its own */
  constructor(sizeBytes: number, mountPoint?: string) {
    const base = tempDir('dps-disk-')
    this.#sizeBytes = sizeBytes
    this.#image = join(base, 'image')
    this.#mountPoint = mountPoint ?? join(base, 'mnt')
    mkdirSync(this.#mountPoint, { recursive: true })
    cleanUp(() => this.unmount())
    this.replace()
  }

  /** Where the disk is mounted, or was mounted last. */
  get mountPoint(): string {
    return this.#mountPoint
  }

  /** A folder on the disk, which is empty at first. */
  get folder(): string {
    return join(this.#mountPoint, 'dps')
  }

  /**
   * Drops all writes that were not synced, and fails every further operation until the disk is
   * mounted again.
   */
  fail(): void {
    run('python3', '-c', SHUTDOWN, this.#mountPoint)
    this.#hasFailed = true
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

  mount(mountPoint = this.#mountPoint): void {
    // An open file or another test's mount namespace keeps a failed file system alive, and `mount`
    // would reuse it for the same image.
    if (this.#hasFailed) this.#overwriteWith(this.#image)
    this.#mountPoint = mountPoint
    run('mount', '-o', 'loop', this.#image, mountPoint)
  }

  /** Fails and unmounts the disk, as if its cable was pulled. It can be mounted again. */
  unplug(): void {
    this.fail()
    this.unmount()
  }

  /** Copies the mounted disk to a crash-consistent image, and returns the path of the image. */
  takeImage(): string {
    const copy = join(tempDir('dps-image-'), 'image')
    run('fsfreeze', '-f', this.#mountPoint)
    try {
      run('cp', '--sparse=always', this.#image, copy)
    } finally {
      run('fsfreeze', '-u', this.#mountPoint)
    }
    return copy
  }

  /** Rolls the disk back to an image from {@link takeImage}, and mounts it. */
  restoreImage(image: string): void {
    this.unmount()
    this.#overwriteWith(image)
    this.mount()
  }

  #overwriteWith(image: string): void {
    run('cp', '--sparse=always', image, `${this.#image}.new`)
    renameSync(`${this.#image}.new`, this.#image)
    this.#hasFailed = false
  }

  /** Mounts a new, empty disk in the same place. */
  replace(): void {
    this.unmount()
    rmSync(this.#image, { force: true })
    this.#hasFailed = false
    run('truncate', '-s', String(this.#sizeBytes), this.#image)
    run('mkfs.ext4', '-q', '-m', '0', this.#image)
    this.mount()
    mkdirSync(this.folder)
  }
}
