/** Looks after `.dps-sync` in the local folder of a pair: its marker and its trash. */
import { mkdirSync } from 'node:fs'
import { lstat, readdir, rm, rmdir, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, DAY_MS, EARLIEST_MS, HOUR_MS, systemClock } from '../../base/index.js'
import { FolderDisk } from '../adapters/index.js'
import {
  INCOMING,
  LocalFolder,
  MARKER,
  REVISION,
  STATE_FOLDER,
  TRASH,
  trashTimeOf,
} from '../engine/index.js'
import type { SyncPair } from './pair-files.js'

const KEPT_MS = 30 * DAY_MS
/** What is older than an hour may take this share of the free space. */
const FREE_SHARE = 0.1

type LocalSide = Pick<SyncPair, 'id' | 'local'>

/** Creates the folder if necessary, and marks it as that of the pair. @returns whether it was that of another one */
export async function claimFolder({ id, local }: LocalSide): Promise<boolean> {
  mkdirSync(local, { recursive: true })
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const before = await folder.marker().catch(() => '')
  await folder.setMarker(id)
  return before !== ''
}

/** Takes away the marker, if it is that of the pair. @returns the path of the trash if that has files, which stay */
export async function releaseFolder({ id, local }: LocalSide): Promise<string | undefined> {
  const marker = await new LocalFolder(new FolderDisk(local), systemClock).marker().catch(() => '')
  if (!marker.startsWith(id)) return undefined
  for (const path of [MARKER, REVISION, INCOMING])
    await rm(join(local, path), { recursive: true, force: true })
  try {
    await rmdir(join(local, TRASH))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return join(local, TRASH)
  }
  await rmdir(join(local, STATE_FOLDER)).catch(() => {})
  return undefined
}

/** The local trash of a pair. It has one folder for each minute. */
export class LocalTrash {
  readonly #path: string
  /** By name, for folders that no longer change. */
  readonly #sizesBytes = new Map<string, number>()

  constructor(local: string) {
    this.#path = join(local, TRASH)
  }

  /** Deletes what is older than 30 days, and the oldest while it takes too much room. The last hour always stays. */
  async prune(nowMs: number, options: AbortOptions = {}): Promise<void> {
    if (!(await lstat(this.#path).catch(() => undefined))?.isDirectory()) return
    const { bavail, bsize } = await statfs(this.#path)
    let roomBytes = FREE_SHARE * bavail * bsize
    for (const name of (await readdir(this.#path)).sort().reverse()) {
      const ageMs = nowMs - trashTimeOf(name)
      if (!(ageMs > HOUR_MS)) continue
      const path = join(this.#path, name)
      // A folder from a time when the clock was not set has no age.
      const isExpired = ageMs > KEPT_MS && trashTimeOf(name) >= EARLIEST_MS
      if (!isExpired && roomBytes >= 0) {
        const sizeBytes = this.#sizesBytes.get(name) ?? (await sizeOf(path, options))
        this.#sizesBytes.set(name, sizeBytes)
        roomBytes -= sizeBytes
        if (roomBytes >= 0) continue
      }
      options.signal?.throwIfAborted()
      await rm(path, { recursive: true, force: true })
      this.#sizesBytes.delete(name)
    }
  }
}

async function sizeOf(path: string, options: AbortOptions): Promise<number> {
  options.signal?.throwIfAborted()
  const stats = await lstat(path)
  if (!stats.isDirectory()) return stats.size
  let sizeBytes = 0
  for (const name of await readdir(path)) sizeBytes += await sizeOf(join(path, name), options)
  return sizeBytes
}
