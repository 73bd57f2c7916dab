/** The file `disks.json.protected` in the host's data directory, which lists its protected disks. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, FEATURE_LEVEL, MirroredFile, writeFileDurably } from '../base/index.js'
import { DataDir } from '../store/index.js'
import { checkNoClones, HOST_FILES, machineDirOf, machineOfFolder } from './disk-folder.js'

export interface ProtectedDisk {
  /** The absolute path of the folder. */
  path: string
  /** 0: limited only by the disk. */
  capacityBytes: number
  /** Part of the member's name. */
  number: number
  /** The member that last ran on the disk, and its TCP port. Other machines remember that port. */
  peerId?: string | undefined
  port?: number | undefined
}

export interface DiskListContent {
  disks: ProtectedDisk[]
  /** True from a change of the disks until the host's role and the default policy fit them. */
  needsLayout?: boolean
  /** The default policy that the last layout has chosen, as `needed/shards`. Any other one is a person's choice, and stays. */
  scheme?: string
  /** Set until a fresh host has joined the cluster of its disks. With `force`, it may give up the missing voters. */
  restore?: { force: boolean } | undefined
}

export function diskListOf(dataDir: string): MirroredFile<DiskListContent> {
  return new MirroredFile(DataDir.pathsOf(dataDir).protectedDisks, (bytes) => {
    const content: DiskListContent = JSON.parse(bytes.toString())
    return content.disks.every(({ path }) => typeof path === 'string') ? content : undefined
  })
}

export function saveDiskList(dataDir: string, content: DiskListContent): Promise<void> {
  return diskListOf(dataDir).write(`${JSON.stringify(content, undefined, 2)}\n`)
}

/**
 * Checks that folders are the protected disks of one machine, without changing anything.
 *
 * @returns a function that gives a data directory the identity and settings of that machine's host, and lists the disks
 * in it. The directory must have no drive. Its next start joins the cluster of the disks
 * @throws NOT_FOUND if a folder is not a protected disk, INVALID_ARGUMENT if they belong to different machines,
 * DATA_LOSS if none has the host's identity
 */
export async function prepareRestore(
  folders: readonly string[],
): Promise<(dataDir: string, options: { force: boolean }) => Promise<void>> {
  const machines = await Promise.all(folders.map(machineOfFolder))
  const unknown = folders.find((_, at) => machines[at] === undefined)
  if (unknown !== undefined) {
    throw new DpsError('NOT_FOUND', `${unknown} is not a protected disk`, {
      hint: 'mount the disk, and name the folder that contains "machine" and "member"',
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
    throw new DpsError('DATA_LOSS', 'none of these disks has the identity of their machine', {
      hint: 'copy the files out, naming the folder "member" of each disk: dps-node salvage DIR --to OUT',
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
