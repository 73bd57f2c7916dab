/**
 * Checks that a file system can hold a data directory or a disk before anything is stored or opened
 * on it.
 *
 * The probe runs at every startup, because there is no reliable way to detect that a mount has
 * changed. For example, mergerfs options don't appear in the mount table. A folder is rejected only
 * if the probe proves that a feature is missing. A full, read-only or failing disk passes, and is
 * reported by the code that handles those cases.
 *
 * Hard links, symbolic links and stable inode numbers are not probed, because the code that uses
 * them can work without them.
 */
import { chmod, mkdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, shellWord } from '../../base/index.js'
import { remedyFor, tryLevel } from '../../leveldb/index.js'
import { mountOf } from './mount-of.js'

/**
 * Name of the probe's temporary folder. It is fixed, so that the next probe cleans up after a
 * crash.
 */
export const PROBE_FOLDER = '.dps-probe'

export interface ProbeResult {
  /**
   * A warning if the file system can't keep files private from other users. It is never set on
   * Windows, where file modes are not meaningful.
   */
  exposure: DpsError | undefined
}

/**
 * Tests whether a folder's file system supports the databases and private permissions. No other
 * process may be using the folder.
 *
 * @throws FAILED_PRECONDITION if the file system doesn't support a feature that the databases need
 */
export async function probeFileSystem(folder: string): Promise<ProbeResult> {
  const probe = join(folder, PROBE_FOLDER)
  const clear = () => rm(probe, { recursive: true, force: true }).catch(() => {})
  await clear()
  try {
    const isCreated = await mkdir(probe, { mode: 0o700 }).then(
      () => true,
      () => false,
    )
    const missing = isCreated ? await tryLevel(join(probe, 'db')) : undefined
    if (missing !== undefined) {
      const what = `${await describe(folder)} doesn't support ${missing.feature}, which dps-node needs`
      throw new DpsError('FAILED_PRECONDITION', `${what}. No data was changed`, {
        hint: remedyFor(missing),
      })
    }
    const isExposed = isCreated ? await staysOpen(probe) : await isOpenToOthers(folder)
    return { exposure: isExposed ? await exposureOf(folder) : undefined }
  } finally {
    await clear()
  }
}

/**
 * Checks whether a folder is still accessible to others after `chmod`. Some file systems ignore the
 * mode of a new folder but honour `chmod`.
 */
async function staysOpen(probe: string): Promise<boolean> {
  await chmod(probe, 0o700).catch(() => {})
  return await isOpenToOthers(probe, 0o077)
}

async function isOpenToOthers(path: string, bits = 0o007): Promise<boolean> {
  const stats = await stat(path).catch(() => undefined)
  return process.platform !== 'win32' && stats !== undefined && (stats.mode & bits) !== 0
}

async function exposureOf(folder: string): Promise<DpsError> {
  const what = `${await describe(folder)} doesn't support private folders`
  return new DpsError(
    'FAILED_PRECONDITION',
    `${what}, so other users of this machine could read the keys and files there`,
    {
      hint: 'mount it for a single user (exFAT, NTFS: uid=USER,umask=077), or use a file system with Unix permissions, such as ext4, XFS, Btrfs or APFS',
    },
  )
}

/**
 * Returns a warning if a folder is still accessible to all users after `makePrivate`, which happens
 * when another user owns it.
 */
export async function exposureByOwner(folder: string): Promise<DpsError | undefined> {
  if (!(await isOpenToOthers(folder))) return undefined
  return new DpsError(
    'FAILED_PRECONDITION',
    `${folder} can't be made private, so other users of this machine could read or replace the files there`,
    { hint: `change its owner to the user that runs the node: chown USER ${shellWord(folder)}` },
  )
}

async function describe(folder: string): Promise<string> {
  const mount = await mountOf(folder).catch(() => undefined)
  return `the file system holding ${folder}${mount === undefined ? '' : ` (${mount.type})`}`
}
