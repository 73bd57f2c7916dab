/**
 * Reads and writes `disks.json.protected`, the file in the host's data directory that lists its
 * protected disks.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, FEATURE_LEVEL, MirroredFile, writeFileDurably } from '../base/index.js'
import { DataDir } from '../store/index.js'
import { checkNoClones, HOST_FILES, machineDirOf, machineOfFolder } from './disk-folder.js'

export interface ProtectedDisk {
  /** The absolute path of the folder. */
  path: string
  /** Maximum number of bytes to store on the disk, or 0 to allow using the whole disk. */
  capacityBytes: number
  /** Sequence number of the disk, used in its member's name. */
  number: number
  /**
   * Peer id and TCP port of the member that last ran on the disk. The port is saved because other
   * machines remember it.
   */
  peerId?: string | undefined
  port?: number | undefined
}

export interface DiskListContent {
  disks: ProtectedDisk[]
  /**
   * True if the host's role and the default policy still have to be updated after a change to the
   * disks.
   */
  needsLayout?: boolean
  /**
   * The default policy that was last chosen automatically, as `needed/shards`. Any other policy was
   * chosen by the user and is left unchanged.
   */
  scheme?: string
  /**
   * Present until a freshly restored host has rejoined the cluster stored on its disks. With
   * `force`, the host may continue without missing voters.
   */
  restore?: { force: boolean } | undefined
}

/** Returns the mirrored file that lists the protected disks of a data directory. */
export function diskListOf(dataDir: string): MirroredFile<DiskListContent> {
  return new MirroredFile(DataDir.pathsOf(dataDir).protectedDisks, (bytes) => {
    const content: DiskListContent = JSON.parse(bytes.toString())
    return content.disks.every(({ path }) => typeof path === 'string') ? content : undefined
  })
}

/** Replaces the list of protected disks in a data directory. */
export function saveDiskList(dataDir: string, content: DiskListContent): Promise<void> {
  return diskListOf(dataDir).write(`${JSON.stringify(content, undefined, 2)}\n`)
}

/**
 * Checks that the folders are protected disks of a single machine, without changing anything.
 *
 * @returns a function that writes the host's identity and settings, and the list of disks, to a
 *   data directory. That directory must not contain a drive. On its next start, the node joins the
 *   cluster on the disks
 * @throws NOT_FOUND if a folder is not a protected disk
 * @throws INVALID_ARGUMENT if the folders belong to different machines
 * @throws DATA_LOSS if none of them contains the host's identity
 */
export async function prepareRestore(
  folders: readonly string[],
): Promise<(dataDir: string, options: { force: boolean }) => Promise<void>> {
  const machines = await Promise.all(folders.map(machineOfFolder))
  const unknown = folders.find((_, at) => machines[at] === undefined)
  if (unknown !== undefined) {
    throw new DpsError('NOT_FOUND', `${unknown} is not a protected disk`, {
      hint: 'mount the disk and specify the folder that contains "machine" and "member"',
      exitCode: 1,
    })
  }
  if (new Set(machines).size > 1)
    throw new DpsError('INVALID_ARGUMENT', 'these disks belong to different machines')
  await checkNoClones(folders)
  const files = new Map<string, Buffer>()
  for (const folder of folders) {
    for (const name of HOST_FILES) {
      const bytes = await readFile(join(machineDirOf(folder), name)).catch(() => undefined)
      if (bytes !== undefined && !files.has(name)) files.set(name, bytes)
    }
  }
  if (!files.has('identity.key') && !files.has('identity.key.copy')) {
    throw new DpsError('DATA_LOSS', "none of these disks contains the machine's identity key", {
      hint: 'to recover the files, pass all of these folders to: dps-node salvage DIR --to OUT',
    })
  }
  return async (dataDir, { force }) => {
    const dir = await DataDir.open(dataDir, { create: true })
    try {
      await DataDir.raiseLevel(dataDir, FEATURE_LEVEL)
      for (const [name, bytes] of files) await writeFileDurably(join(dataDir, name), bytes)
      const disks = folders.map((path, at) => ({ path, capacityBytes: 0, number: at + 1 }))
      await saveDiskList(dataDir, { disks, needsLayout: true, restore: { force } })
    } finally {
      await dir.close()
    }
  }
}
