/**
 * Opens the folder of one disk. Everything that an open disk does to its file system is behind
 * {@link OpenDisk}, so that it can run in another process.
 */
import { mkdir, rmdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, type ListedDisk, shellWord, toDpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { SharedSequence } from '../chunks/chunk-log.js'
import type { ChunkStore } from '../chunks/chunk-store.js'
import {
  LevelChunkStore,
  type LevelChunkStoreComponents,
  type LevelChunkStoreInit,
} from '../chunks/level-chunk-store.js'
import { isReadOnly } from '../chunks/read-only.js'
import {
  type DiskMarker,
  eraseDisk,
  isInDataDir,
  lostMarkerError,
  markDisk,
  markerFileOf,
  readMarker,
} from '../data-dir/disk-list.js'
import { releaseBallast, type SharedSpace } from '../data-dir/disk-space.js'
import { type ProbeResult, probeFileSystem } from '../data-dir/file-system-probe.js'
import { DISK } from '../data-dir/missing-files.js'
import { isOnReadOnlyMount } from '../data-dir/mount-of.js'
import { PoolGuard } from '../data-dir/pool-guard.js'
import { makePrivate } from '../data-dir/private-folder.js'
import type { StallWatch } from '../data-dir/stall-watch.js'
import { type DriveLabel, labelOf } from './drive-label.js'
import { drivesOf } from './physical-drives.js'

/** The part of a {@link LevelChunkStore} that is needed to manage its disk. */
export type DiskStore = ChunkStore &
  Pick<
    LevelChunkStore,
    | 'problem'
    | 'corruptVolumes'
    | 'isUnmeasured'
    | 'losses'
    | 'quarantinedCount'
    | 'unerased'
    | 'ownSequence'
    | 'volumeBytes'
  >

/** The result of polling a disk's marker. */
export interface DiskCheck {
  /**
   * The id in the disk's marker. Undefined if there is no marker, or if part of the disk's pool is
   * missing.
   */
  id: string | undefined
  isReadOnly?: boolean
}

/** A disk whose store is open. */
export interface OpenDisk extends ProbeResult, DriveLabel {
  id: string
  store: DiskStore
  /** Polls the disk's marker, and repairs it if it still belongs to this disk. */
  check(): Promise<DiskCheck>
  /** @param options.erases also deletes all files of the disk */
  close(options?: { erases?: boolean }): Promise<void>
}

export interface OpenDiskComponents
  extends Pick<LevelChunkStoreComponents, 'onCorruption' | 'onDiskError'> {
  log: Log
  stalls: StallWatch
  sequence: SharedSequence
  /** Set for a pin store. Returns what it must leave to the member on the same disk. */
  shared?: (diskBytes: number) => SharedSpace
}

/** Says how to open a disk. It is plain data, so that it can be sent to another process. */
export interface OpenDiskInit {
  listed: ListedDisk
  path: string
  /** The data directory. */
  root: string
  /** The file system that held the data directory at the start. */
  rootDevice: number | undefined
  peerId: string | undefined
  acceptsLoss: boolean
  store: Pick<LevelChunkStoreInit, 'reserveBytes' | 'repair' | 'layout' | 'capacityBytes'>
}

/**
 * Checks a disk's folder and opens its store.
 *
 * @throws NOT_FOUND if the disk or part of its pool is missing
 */
export async function openDisk(
  { sequence, shared, ...components }: OpenDiskComponents,
  init: OpenDiskInit,
): Promise<OpenDisk> {
  const { log, stalls } = components
  const { listed, path, root } = init
  const pool = await inspectPool(init)
  try {
    await requireMarker(init)
    const { exposure } = await probe(init)
    const label = await labelOf(await drivesOf(path))
    const store = new LevelChunkStore(components, {
      ...init.store,
      path,
      ...(!isInDataDir(listed) && { scratch: join(root, `read-only-${listed.id}`) }),
      isOwn: isInDataDir(listed),
      sequence,
      // The disk's member keeps the ballast.
      ...(shared && { ballastBytes: 0, shared }),
    })
    await pool?.start()
    if (pool?.warning !== undefined) log.warn(pool.warning)
    await store.start()
    const { id = '' } = (await readMarker(path)) ?? {}
    // Kept so that an unrepairable marker isn't logged on every check.
    let lastWarning: string | undefined
    const pollMarker = async () => {
      if (await pool?.problem()) return undefined
      const { value, repair } = (await readMarkerFile(path)) ?? {}
      if (value?.id !== id) return value?.id
      // Don't create files, because a recreated marker would hide that the disk is being emptied.
      const warning = await repair?.({ createsFiles: false })
      if (warning !== undefined && warning !== lastWarning) log.warn(warning)
      lastWarning = warning
      return id
    }
    const close: OpenDisk['close'] = async ({ erases } = {}) => {
      await store.stop().finally(() => pool?.stop())
      if (!erases) return
      await eraseDisk(path)
      if (listed.pinsOf) await rmdir(path).catch(() => {})
    }
    const check = () => stalls.probe().then(() => checkFolder(path, stalls, pollMarker))
    return { id, ...label, exposure, store, check, close }
  } catch (error) {
    await pool?.stop()
    throw error
  }
}

/** Polls the marker of a disk, which by default is only read. */
export async function checkFolder(
  path: string,
  stalls: StallWatch,
  pollMarker = async () => (await readMarkerFile(path))?.value?.id,
): Promise<DiskCheck> {
  const isReadOnly = await stalls.track(isOnReadOnlyMount(path))
  return { id: await stalls.track(pollMarker()), isReadOnly }
}

/** Creates and marks the folder of a pin store, or takes it back. Returns the store's id. */
export async function markPinStore(path: string, owner: Omit<DiskMarker, 'id'>): Promise<string> {
  // Not recursive, so that nothing is created in the mount point of a missing disk.
  await mkdir(path, { mode: 0o700 }).catch((error) => {
    if (error.code !== 'EEXIST') throw error
  })
  return (await markDisk(path, owner)).id
}

/** @throws NOT_FOUND unless the listed disk is in its folder. It only reads */
export async function requireMarker(init: OpenDiskInit): Promise<void> {
  const { listed, path, root, peerId } = init
  if (!isInDataDir(listed) && (await readMarker(path))?.id !== listed.id) {
    if ((await readMarkerFile(path))?.isCorrupt)
      throw lostMarkerError(path, { id: listed.id ?? '', ...(peerId && { peerId }) })
    throw new DpsError('NOT_FOUND', `the disk holding ${path} is missing`, {
      hint: `mount it. If it is mounted elsewhere, run: dps-node recover DIR; if it is permanently lost, run: dps-node disk retire ${shellWord(path)}`,
    })
  }
  // Don't start a new store where the data directory used to be mounted.
  const isUnmounted = (await deviceOf(root)) !== init.rootDevice
  if (isUnmounted && (await readMarker(path)) === undefined)
    throw new DpsError('NOT_FOUND', `the disk holding ${path} is missing`, {
      hint: 'mount it, and restart the node',
    })
}

/** Returns the id of the file system that holds a path, or undefined if it can't be read. */
export function deviceOf(path: string): Promise<number | undefined> {
  return stat(path).then(
    ({ dev }) => dev,
    () => undefined,
  )
}

function readMarkerFile(path: string) {
  return markerFileOf(path)
    .read()
    .catch(() => undefined)
}

/**
 * Checks a disk's pool and returns its guard, if it needs one.
 *
 * @throws NOT_FOUND if part of the pool is missing, so that the disk is treated as not mounted
 */
async function inspectPool({ path, root, acceptsLoss }: OpenDiskInit) {
  try {
    return await PoolGuard.inspect({ folder: path, kind: DISK, dataDir: root, acceptsLoss })
  } catch (cause) {
    const { code, message, hint } = toDpsError(cause)
    if (code !== 'UNAVAILABLE' || hint === undefined) throw cause
    throw new DpsError('NOT_FOUND', message, { hint })
  }
}

/**
 * Probes a disk's file system, unless it is the same as that of the data directory.
 *
 * @throws FAILED_PRECONDITION if the file system can't hold databases
 */
async function probe({ listed, path, root }: OpenDiskInit): Promise<ProbeResult> {
  // The data directory was probed when it was locked, but its `disk` folder may be a mount point
  // or a link to another file system.
  const isProbed = isInDataDir(listed) && (await deviceOf(path)) === (await deviceOf(root))
  if (isProbed) return { exposure: undefined }
  // Opening the store does both of these anyway. Doing them first lets the probe produce a result
  // on a full disk.
  if (!(await isReadOnly(path))) await releaseBallast(path)
  await makePrivate(path)
  return await probeFileSystem(path)
}
