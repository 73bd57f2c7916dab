/** Tells a failed disk from a corrupt file, because their remedies have nothing in common. */
import { closeSync, openSync, readdirSync, readSync } from 'node:fs'
import { join } from 'node:path'
import { DpsError, isCorruptionError, toDpsError } from '../../base/index.js'
import { tilde } from './errors.js'

/** A bad sector affects one file. If this many can't be read, the disk itself has failed. */
const UNREADABLE_FILES_MIN = 2

/**
 * Returns the error to report instead of `thrown` if the disk with the data directory has failed.
 * The advice for a corrupt file, such as deleting it, would be wrong then.
 */
export function failedDiskError(thrown: unknown, dataDir: string): DpsError | undefined {
  const cause = toDpsError(thrown)
  if (cause.code === 'INVALID_ARGUMENT' || !hasFailed(dataDir)) return undefined
  return new DpsError('DATA_LOSS', `the disk holding ${tilde(dataDir)} can't be read`, {
    cause,
    hint: 'check the disk and its cable, and delete nothing. If it has failed, install dps-node on a new disk, and pass your protected disks or your vault to: dps-node recover DIR',
  })
}

function hasFailed(folder: string): boolean {
  try {
    const files = readdirSync(folder, { withFileTypes: true }).filter((entry) => entry.isFile())
    const unreadable = files.filter(({ name }) => isUnreadable(join(folder, name)))
    return unreadable.length >= UNREADABLE_FILES_MIN
  } catch (error) {
    return isCorruptionError(error)
  }
}

function isUnreadable(path: string): boolean {
  let file: number | undefined
  try {
    file = openSync(path, 'r')
    readSync(file, Buffer.alloc(1))
    return false
  } catch (error) {
    return isCorruptionError(error)
  } finally {
    if (file !== undefined) closeSync(file)
  }
}
