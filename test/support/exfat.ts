/**
 * A real exFAT, as on a memory stick: it folds case, and has neither modes nor links. Needs root,
 * FUSE and loop devices.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasProgram } from './programs.js'
import { canMount } from './small-disk.js'
import { cleanUp, tempDir } from './temp.js'

const run = (command: string, ...args: string[]) =>
  execFileSync(command, args, { encoding: 'utf8', stdio: 'pipe' }).trim()

export function canMountExfat(): boolean {
  return (
    canMount() &&
    existsSync('/dev/fuse') &&
    ['mkfs.exfat', 'mount.exfat-fuse'].every(hasProgram) &&
    spawnSync('losetup', ['--find']).status === 0
  )
}

/** It is mounted, and removed when the test ends. */
export function exfatDisk(): {
  path: string
  mount(): void
  unmount(): void
  /** Stops the FUSE server, so that all calls hang. @returns what lets it go on */
  hang(): () => void
} {
  const folder = tempDir('dps-exfat-')
  const [image, path] = [join(folder, 'image'), join(folder, 'mnt')]
  mkdirSync(path)
  run('truncate', '-s', '128M', image)
  run('mkfs.exfat', image)
  let device: string | undefined
  const mount = () => {
    device = run('losetup', '--find', '--show', image)
    run('mount.exfat-fuse', device, path)
  }
  const unmount = () => {
    if (device === undefined) return
    if (spawnSync('umount', [path]).status !== 0) spawnSync('umount', ['-l', path])
    run('losetup', '--detach', device)
    device = undefined
  }
  const hang = () => {
    const pid = Number(run('pgrep', '--full', `exfat-fuse ${device} ${path}`))
    const goOn = () => void spawnSync('kill', ['-CONT', `${pid}`])
    cleanUp(goOn)
    process.kill(pid, 'SIGSTOP')
    return goOn
  }
  cleanUp(unmount)
  mount()
  return { path, mount, unmount, hang }
}
