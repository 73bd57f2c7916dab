/** Creates and removes the `.dps-sync` folder inside a pair's local folder. */
import { mkdirSync } from 'node:fs'
import { rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { NAS_PATTERNS, systemClock } from '../../base/index.js'
import { FolderDisk } from '../adapters/index.js'
import {
  FORMER_FILE,
  INCOMING,
  LocalFolder,
  MARKER,
  RECEIPTS,
  REVISION,
  STATE_FOLDER,
  TRASH,
} from '../engine/index.js'
import type { SyncPair } from './pair-files.js'

type LocalSide = Pick<SyncPair, 'id' | 'local'>

/**
 * Creates the local folder if necessary, and writes the pair's marker into it.
 *
 * @returns whether the folder already had a marker
 */
export async function claimFolder({ id, local }: LocalSide): Promise<boolean> {
  mkdirSync(local, { recursive: true })
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const before = await folder.marker().catch(() => '')
  await folder.setMarker(id)
  return before !== ''
}

/**
 * Removes the marker and the other sync state from the local folder, if the marker belongs to this
 * pair. Files in the trash are kept.
 * @returns the path of the trash, if it is not empty
 */
export async function releaseFolder({ id, local }: LocalSide): Promise<string | undefined> {
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const marker = await folder.marker().catch(() => '')
  if (!marker.startsWith(id)) return undefined
  // Keep the user's own patterns, so that a future pair asks before uploading what they ignored.
  const former = await folder.text(FORMER_FILE).catch(() => undefined)
  if (former?.split('\n').every((line) => NAS_PATTERNS.includes(line)))
    await rm(join(local, FORMER_FILE))
  for (const path of [MARKER, REVISION, INCOMING])
    await rm(join(local, path), { recursive: true, force: true })
  try {
    await rmdir(join(local, TRASH))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') return join(local, TRASH)
  }
  await rm(join(local, RECEIPTS), { recursive: true, force: true })
  await rmdir(join(local, STATE_FOLDER)).catch(() => {})
  return undefined
}
