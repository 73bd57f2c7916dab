/**
 * Reads and writes `disks.json.protected`, the file in the host's data directory that lists its
 * protected disks.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, MirroredFile, writeFileDurably } from '../base/index.js'
import { WRITABLE_LEVEL } from '../metadata/index.js'
import { DataDir, relistDisks } from '../store/index.js'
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

/** A disk that still belongs to the machine, but has no folder, because another disk has taken it. */
export interface DisplacedDisk {
  peerId: string
  /** The folder in which it was last seen. */
  path: string
  /** True if a person has added a new disk in its place. */
  isReplaced?: boolean
}

export interface DiskListContent {
  disks: ProtectedDisk[]
  displaced?: DisplacedDisk[]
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
   * `force`, the host may continue without missing voters. `from` is the peer id of the disk whose
   * history it continues.
   */
  restore?: { force: boolean; from?: string | undefined } | undefined
}

type Places = Pick<DiskListContent, 'disks' | 'displaced' | 'needsLayout'>

/**
 * Records that the disk with the identity `peerId` is in the folder `path`. No disk is ever dropped.
 * The one that was listed there takes over the folder that has become free, which is where it turns
 * up if the disks were mounted in a different order. If none has, it is displaced.
 */
export function withDiskAt(list: Places, path: string, peerId: string): Places {
  const known = list.disks.find((disk) => disk.peerId === peerId)
  const occupant = list.disks.find((disk) => disk.path === path)
  if (known !== undefined && known === occupant) return list
  const displaced = (list.displaced ?? []).filter((disk) => disk.peerId !== peerId)
  // An entry has no identity until its member has first started.
  const isOther = occupant?.peerId !== undefined
  const unknown = isOther ? undefined : occupant
  const placed = {
    ...(known ?? unknown ?? newDisk(list.disks)),
    path,
    peerId,
    port: occupant?.port,
  }
  const disks = list.disks.flatMap((disk) => {
    if (disk === (known ?? occupant)) return placed
    if (disk !== occupant) return disk
    return isOther ? { ...disk, path: known!.path, port: known!.port } : []
  })
  if (known === undefined && occupant === undefined) disks.push(placed)
  if (known === undefined && isOther) displaced.push({ peerId: occupant.peerId!, path })
  // A replaced disk may have been drained, and the layout has not counted it.
  const wasReplaced = list.displaced?.some((disk) => disk.peerId === peerId && disk.isReplaced)
  return { disks, displaced, ...((wasReplaced || list.needsLayout) && { needsLayout: true }) }
}

function newDisk(disks: readonly ProtectedDisk[]) {
  return { capacityBytes: 0, number: Math.max(0, ...disks.map(({ number }) => number)) + 1 }
}

/** Lists the protected disks of a data directory, without modifying it. */
export async function readDiskList(
  dataDir: string,
): Promise<{ path: string; peerId: string | undefined }[]> {
  const { value } = await diskListOf(dataDir).read()
  return (value?.disks ?? []).map(({ path, peerId }) => ({ path, peerId }))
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

interface RestoreOptions extends NonNullable<DiskListContent['restore']> {
  /** The machine's other disks, which are reported as missing afterwards. */
  missing: readonly DisplacedDisk[]
}

/**
 * Checks that the folders are protected disks of a single machine, without changing anything.
 *
 * @returns a function that writes the host's identity and settings, and the list of disks, to a
 *   data directory. That directory must have no `raft/`, and its intact files are kept. On its next
 *   start, the node joins the cluster on the disks
 * @throws NOT_FOUND if a folder is not a protected disk
 * @throws INVALID_ARGUMENT if the folders belong to different machines
 * @throws DATA_LOSS if none of them contains the host's identity
 */
export async function prepareRestore(
  folders: readonly string[],
): Promise<(dataDir: string, options: RestoreOptions) => Promise<void>> {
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
  const identities = await checkNoClones(folders)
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
  return async (dataDir, { missing, ...restore }) => {
    const dir = await DataDir.open(dataDir, { create: true })
    try {
      await DataDir.raiseLevel(dataDir, WRITABLE_LEVEL)
      const hasSettings = existsSync(join(dataDir, 'config.toml'))
      const { value: former } = await diskListOf(dataDir).read()
      for (const [name, bytes] of files) {
        if (name.startsWith('config.') && hasSettings && former !== undefined) continue
        await writeFileDurably(join(dataDir, name), bytes)
      }
      // Disks that a backup lists as the host's own have been converted since, unless they still
      // have its chunks. One that is absent now is listed again when its member starts.
      await relistDisks(dir.paths, folders)
      let places: Places = { disks: [], ...former }
      for (const path of folders) {
        const peerId = identities.get(path)
        if (peerId !== undefined) places = withDiskAt(places, path, peerId)
        else if (places.disks.every((disk) => disk.path !== path))
          places = { ...places, disks: [...places.disks, { ...newDisk(places.disks), path }] }
      }
      // Only the given disks run during the restore. The others are listed again afterwards.
      const disks = places.disks.filter(({ path }) => folders.includes(path))
      const others = [...missing, ...places.disks, ...(places.displaced ?? [])].flatMap(
        ({ peerId, ...disk }) =>
          peerId === undefined || disks.some((each) => each.peerId === peerId)
            ? []
            : [[peerId, { peerId, path: disk.path }] as const],
      )
      const displaced = [...new Map(others).values()]
      await saveDiskList(dataDir, { ...former, disks, displaced, restore })
    } finally {
      await dir.close()
    }
  }
}
