/**
 * Keeps a mount's unsaved changes from reaching another drive. A journal doesn't name its drive,
 * whose cluster ID changes in a recovery, so the commands that switch drives deal with it.
 */
import { existsSync, mkdtempSync } from 'node:fs'
import { basename, join } from 'node:path'
import { DpsError, delay, renamePathSync } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { pathWord, tilde } from '../output/errors.js'
import { shown } from '../output/format.js'

/** A server keeps running for a moment after its folder was unmounted. */
const END_ATTEMPTS = 12
const END_RETRY_MS = 250

async function pendingJournalsOf({ settings, remote }: CommandContext) {
  const stateFolder = join(settings.dataDir, 'mounts')
  if (remote || process.platform !== 'linux' || !existsSync(stateFolder)) return []
  return await (await import('../../mount/index.js')).pendingJournals(stateFolder)
}

/**
 * Checks that no mount still needs the current drive.
 * @throws FAILED_PRECONDITION if one is running or, without `force`, has left unsaved changes
 */
export async function checkMountsEnded(context: CommandContext, force: boolean): Promise<void> {
  let pending = await pendingJournalsOf(context)
  for (let i = 0; i < END_ATTEMPTS && pending.some(({ isInUse }) => isInUse); i++) {
    await delay(END_RETRY_MS, { signal: context.signal })
    pending = await pendingJournalsOf(context)
  }
  const { folder, isInUse } = pending.find(({ isInUse }) => isInUse) ?? pending[0] ?? {}
  if (folder === undefined || (force && !isInUse)) return
  const subject = `the mount at ${shown(tilde(folder))}`
  if (isInUse) {
    throw new DpsError('FAILED_PRECONDITION', `${subject} is still using the drive`, {
      hint: `close the programs that use it, and run: dps-node umount ${pathWord(folder)}`,
    })
  }
  throw new DpsError('FAILED_PRECONDITION', `${subject} has left changes that are not saved yet`, {
    hint: `add --force to set them aside, or save them with: dps-node mount ${pathWord(folder)}`,
  })
}

/** Moves the journals with unsaved changes to where no mount replays them, and says where. */
export async function setJournalsAside(context: CommandContext): Promise<void> {
  const journals = (await pendingJournalsOf(context)).filter(({ isInUse }) => !isInUse)
  if (journals.length === 0) return
  const { dataDir } = context.settings
  const aside = mkdtempSync(join(dataDir, 'unsaved-'))
  for (const { path, folder } of journals) {
    renamePathSync(path, join(aside, basename(path)))
    context.noteAsIs(
      `warning: the unsaved changes of the mount at ${shown(tilde(folder))} were moved to ${tilde(aside)}; to save them, move its files to ${tilde(join(dataDir, 'mounts'))} on a computer that uses their drive, and mount that folder`,
    )
  }
}
