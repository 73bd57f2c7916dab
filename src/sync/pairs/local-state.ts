/** Creates and removes `.dps-sync` in the local folder of a pair. */
import { mkdirSync } from 'node:fs'
import { rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { systemClock } from '../../base/index.js'
import { FolderDisk } from '../adapters/index.js'
import {
  FORMER_FILE,
  INCOMING,
  LocalFolder,
  MARKER,
  NAS_PATTERNS,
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
 * @returns whether the folder had a marker already
 */
export async function claimFolder({ id, local }: LocalSide): Promise<boolean> {
  mkdirSync(local, { recursive: true })
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const before = await folder.marker().catch(() => '')
  await folder.setMarker(id)
  return before !== ''
}

/** Takes away the marker, if it is that of the pair. @returns the path of the trash if that has files, which stay */
export async function releaseFolder({ id, local }: LocalSide): Promise<string | undefined> {
  const folder = new LocalFolder(new FolderDisk(local), systemClock)
  const marker = await folder.marker().catch(() => '')
  if (!marker.startsWith(id)) return undefined
  // The user's own patterns stay, so that a later pair asks before it uploads what they have ignored.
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
