/**
 * Temporary folders for reading other disks and vaults. They contain unencrypted file names, and can
 * grow to gigabytes.
 */
import { createHash } from 'node:crypto'
import { lstat, mkdtemp, readdir, readlink, rm } from 'node:fs/promises'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { DpsError, isAlive, toDpsError } from '../base/index.js'

const NAME = /^(dps-scratch-\w{8}-)(\d+)-\w{6}$/

/**
 * Returns the name prefix for scratch folders. It is specific to the host and PID namespace,
 * because the PID in a name is meaningless elsewhere.
 */
export async function scratchPrefix(): Promise<string> {
  const namespace = await readlink('/proc/self/ns/pid').catch(() => '')
  return `dps-scratch-${createHash('sha256').update(`${hostname()} ${namespace}`).digest('hex').slice(0, 8)}-`
}

/**
 * Runs `use` with a new private temporary folder, and deletes the folder afterwards. Also cleans up
 * any scratch folders left behind by the current user's terminated processes.
 */
export async function withScratchFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const prefix = await scratchPrefix()
  for (const name of await readdir(tmpdir()).catch(() => [])) {
    const [, itsPrefix, pid] = NAME.exec(name) ?? []
    if (itsPrefix !== prefix || isAlive(Number(pid))) continue
    // Ignore errors, because another command may be removing the same folder.
    await removeIfOwn(join(tmpdir(), name)).catch(() => {})
  }
  const folder = await mkdtemp(join(tmpdir(), `${prefix}${process.pid}-`)).catch((cause) => {
    const what = `can't create a temporary folder in ${tmpdir()}: ${toDpsError(cause).message}`
    const variable = process.platform === 'win32' ? 'TEMP' : 'TMPDIR'
    const hint = `set ${variable} to a folder that exists and has free space`
    throw new DpsError('FAILED_PRECONDITION', what, { cause, hint })
  })
  try {
    return await use(folder)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function removeIfOwn(folder: string): Promise<void> {
  const { uid } = await lstat(folder)
  if (uid === (process.getuid?.() ?? uid)) await rm(folder, { recursive: true, force: true })
}
