/** Temporary folders of `salvage` and `vault restore`. They have unencrypted names of files, and may have gigabytes. */
import { createHash } from 'node:crypto'
import { lstat, mkdir, mkdtemp, readdir, readlink, rm } from 'node:fs/promises'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { DpsError, isAlive, toDpsError } from '../../base/index.js'
import { DownloadParts, removeParts } from './parts.js'

const NAME = /^(dps-scratch-\w{8}-)(\d+)-\w{6}$/

/** The beginning of the names. It differs between machines and containers, because a PID means something in only one. */
export async function scratchPrefix(): Promise<string> {
  const namespace = await readlink('/proc/self/ns/pid').catch(() => '')
  return `dps-scratch-${createHash('sha256').update(`${hostname()} ${namespace}`).digest('hex').slice(0, 8)}-`
}

/** Lends a new private folder. First it removes those that dead processes of this user have left. */
export async function withScratchFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const prefix = await scratchPrefix()
  for (const name of await readdir(tmpdir()).catch(() => [])) {
    const [, itsPrefix, pid] = NAME.exec(name) ?? []
    if (itsPrefix !== prefix || isAlive(Number(pid))) continue
    // Another command may be removing it too.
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

/**
 * Lends a private folder that stays if `use` throws or the process is killed. Like the part of a download, the next
 * command for the same source takes it over, and one for another source removes it.
 */
export async function withKeptFolder<T>(
  source: string,
  use: (folder: string) => Promise<T>,
): Promise<T> {
  const target = join(tmpdir(), `${await scratchPrefix()}kept`)
  const { path, earlier } = await new DownloadParts().begin(target, source)
  const [folder = path, ...others] = earlier
  await removeParts(others)
  if (folder === path) await mkdir(path, { mode: 0o700 })
  const result = await use(folder)
  await removeParts([folder])
  return result
}

async function removeIfOwn(folder: string): Promise<void> {
  const { uid } = await lstat(folder)
  if (uid === (process.getuid?.() ?? uid)) await rm(folder, { recursive: true, force: true })
}
