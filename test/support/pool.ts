/** A real mergerfs pool of small disks. Needs root and FUSE. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasProgram } from './programs.js'
import { canMount } from './small-disk.js'
import { cleanUp, tempDir } from './temp.js'

const run = (command: string, ...args: string[]) => execFileSync(command, args, { stdio: 'pipe' })

export function canMountPool(): boolean {
  return canMount() && existsSync('/dev/fuse') && hasProgram('mergerfs')
}

export interface PoolDisk {
  /** Where the pool finds the disk. */
  path: string
  mount(): void
  /** The disk keeps its files. */
  unmount(): void
}

/**
 * Mounts a pool of two disks, which is removed when the test ends. An unmounted disk leaves an
 * empty folder on a file system that is larger than the disk, as on a real server.
 *
 * @param options.sharesDisk both branches are folders of one file system
 * @param options.policy mergerfs's `category.create`. With the default, renames between the disks
 *   fail with EXDEV
 * @param options.extra more mount options
 */
export function mergerfsPool({ sharesDisk = false, policy = 'epmfs', extra = '' } = {}): {
  path: string
  disks: [PoolDisk, PoolDisk]
  /** Mounts the pool again. Of several copies of a file, that on the first disk is visible. */
  setBranches(disks: PoolDisk[]): void
} {
  const root = tempDir('dps-pool-')
  const folder = (name: string) => mkdirSync(join(root, name), { recursive: true })!
  const tmpfs = (path: string, size: string) => run('mount', '-t', 'tmpfs', '-o', size, 'dps', path)
  tmpfs(root, 'size=900M')
  cleanUp(() => void spawnSync('umount', ['--lazy', root]))
  const disk = (name: string, size: string): PoolDisk => {
    const [storage, path] = [folder(`storage-${name}`), folder(name)]
    if (!sharesDisk) tmpfs(storage, size)
    const mount = () => void run('mount', '--bind', storage, path)
    mount()
    return { path, mount, unmount: () => void run('umount', '--lazy', path) }
  }
  const disks: [PoolDisk, PoolDisk] = [disk('1', 'size=400M'), disk('2', 'size=100M')]
  const path = folder('pool')
  const options = `${extra && `${extra},`}minfreespace=1M,use_ino,cache.entry=0,cache.attr=0,category.create=${policy}`
  const mountPool = (branches: PoolDisk[]) =>
    run('mergerfs', branches.map((each) => each.path).join(':'), path, '-o', options)
  const setBranches = (branches: PoolDisk[]) => {
    run('umount', '--lazy', path)
    mountPool(branches)
  }
  mountPool(disks)
  return { path, disks, setBranches }
}
