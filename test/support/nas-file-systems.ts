/**
 * Real file systems of NAS boxes and USB disks. Each is unmounted when the test ends. Needs root
 * and FUSE.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasProgram } from './programs.js'
import { canMount } from './small-disk.js'
import { cleanUp, tempDir } from './temp.js'

const run = (command: string, ...args: string[]) => execFileSync(command, args, { stdio: 'pipe' })

export function canMountWith(program: 'mergerfs' | 'ntfs-3g'): boolean {
  return canMount() && existsSync('/dev/fuse') && hasProgram(program)
}

function mountPoint(): { base: string; path: string; unmount(): void } {
  const base = tempDir('dps-fuse-')
  const path = join(base, 'mnt')
  mkdirSync(path)
  const unmount = () => void spawnSync('umount', ['-l', path])
  cleanUp(unmount)
  return { base, path, unmount }
}

/** A mergerfs pool of one branch. With `cache.files=off` it has no mmap. */
export function mergerfsMount(options: string): { path: string; remount(options: string): void } {
  const { base, path, unmount } = mountPoint()
  const branch = join(base, 'branch')
  mkdirSync(branch)
  const remount = (options: string) => {
    unmount()
    run('mergerfs', branch, path, '-o', `minfreespace=1M,${options}`)
  }
  remount(options)
  return { path, remount }
}

/**
 * Returns the mount point of an NTFS as ntfs-3g mounts it by default: open to all users, whatever
 * `chmod` says.
 */
export function ntfsMount(): string {
  const { base, path } = mountPoint()
  const image = join(base, 'image')
  run('truncate', '-s', '300M', image)
  run('mkntfs', '--quiet', '--fast', '--force', image)
  run('ntfs-3g', image, path)
  return path
}
