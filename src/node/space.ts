/**
 * Assembles the services that explain what is using a node's disk space, and what to do when it
 * runs out.
 */
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DiskFullError, systemTime } from '../base/index.js'
import { PEER_TRANSACTION_PURPOSE } from '../exchange/index.js'
import {
  type Collector,
  explainSpace,
  type FolderBytes,
  type LastCopies,
  SpaceMeter,
  WaitingPuts,
} from '../healing/index.js'
import {
  isFolderOffline,
  overflowVaultOf,
  PAGES_DIRECTORY,
  type SpaceUse,
  type View,
} from '../metadata/index.js'
import { type DataDirPaths, type Lease, TIGHT_BYTES } from '../store/index.js'
import { canRelieve } from '../vault/index.js'
import { isTransactionClosed } from '../write/index.js'
import type { DataPlane } from './data.js'
import { type Environment, tableOf } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import type { Storage } from './storage.js'

export interface SpacePartsInit {
  storage: Storage
  metadataParts: MetadataPlane
  data: DataPlane
  collector: Collector
  lastCopies: LastCopies
  /** Returns the bytes of removed files on this node that a compaction would reclaim. */
  deadBytes(): number
  /**
   * Returns a counter that changes whenever the stored chunks or their references may have changed.
   */
  changes(): number
}

/**
 * Creates the space meter, the queue of writes that are waiting for free space, and the functions
 * that explain a full disk to the user.
 */
export function spaceParts(environment: Environment, init: SpacePartsInit) {
  const { dir, peerId, log, settings } = environment
  const { storage, metadataParts, data, collector, lastCopies, changes, deadBytes } = init
  const { disks, store, references } = storage
  const { metadata, clock, reports } = metadataParts
  const folders = async () => {
    const paths = (await disks.list()).map(({ path }) => path)
    return { ...(await folderBytes(dir.paths, paths)), chunks: await disks.volumeBytes() }
  }
  const hasEnded = (view: View, { purpose, subject }: Lease) =>
    purpose === PEER_TRANSACTION_PURPOSE &&
    isTransactionClosed(view, metadata.status().clusterId, subject)
  const meter = new SpaceMeter(
    {
      metadata,
      store,
      references,
      collector,
      clock,
      hasEnded,
      cache: data.cache,
      lastCopies,
      table: tableOf(environment, 'durability'),
      folders,
      deadBytes,
      changes,
    },
    { peerId },
  )
  const outlook = async () => {
    if (settings.offline || settings.gc.intervalMs === 0) return undefined
    const view = await metadata.read({ stale: true })
    const vault = overflowVaultOf(view)
    if (vault === undefined || vault.settings.isReadOnly) return undefined
    const failure = vault.state.failures.find((each) => each.task === 'cool' || each.isUnreadable)
    const canMove = await canRelieve(view, vault, peerId)
    const away = isFolderOffline(view, vault)
      ? "the machine with the vault's folder is offline"
      : undefined
    return { name: vault.name, failure: away ?? failure?.message, canMove }
  }
  let reportedMs = Number.NEGATIVE_INFINITY
  /** Tells the vault's writer, and the holder that compacts, that this disk is full. */
  const reportFullDisk = () => {
    if (clock.monotonicMs() - reportedMs < REPORT_MS) return
    reportedMs = clock.monotonicMs()
    reports.refresh().catch(() => {})
  }
  const room = new WaitingPuts({
    ...systemTime,
    log,
    changes,
    collect: () => collector.freeSpaceNow(),
    canStore: () => store.acceptsNewChunks,
    overflow: async () => {
      const found = await outlook()
      if (found !== undefined) reportFullDisk()
      return found
    },
    compact: () => {
      const isPossible = settings.gc.intervalMs > 0 && deadBytes() > 0
      if (isPossible) reportFullDisk()
      return isPossible
    },
  })
  store.room = room

  const freeBytes = async () => (await store.stats().catch(() => undefined))?.freeBytes ?? 0
  const advice = async (use: SpaceUse | undefined, otherwise: string) => {
    const { parts, hint } = use === undefined ? {} : explainSpace(use)
    const holds = parts ? `; this node holds ${parts}` : ''
    // Deleting data requires writes first, so with this little space none of the node's commands
    // can help.
    if (use !== undefined && (await freeBytes()) + use.ballastBytes < 2 * TIGHT_BYTES)
      return { holds, hint: NO_BALLAST }
    // This doesn't depend on the measurement, which may be missing or old. The write has already
    // waited for a collection, so any garbage that it shows is probably that of the write itself.
    const overflow = await outlook().catch(() => undefined)
    if (overflow?.canMove === false)
      return {
        holds: `${holds || '; this node holds files or uploads'}, and none of that can move to the vault '${overflow.name}'`,
        hint: `files that are kept local, pinned or public can't move; keep fewer of those, or ${MORE_SPACE}`,
      }
    if (use === undefined) return { holds, hint: otherwise }
    return { holds, hint: hint ? `${MORE_SPACE}, or ${hint}` : MORE_SPACE }
  }
  /**
   * The most recent disk usage measurement. It is cached because a full node rejects many writes in
   * a row.
   */
  let measured: { atMs: number; use: Promise<SpaceUse | undefined> } | undefined
  const recentUse = () => {
    const atMs = clock.monotonicMs()
    if (measured === undefined || atMs - measured.atMs > EXPLAINED_MS) {
      measured = { atMs, use: meter.current() }
    }
    return measured.use.then((use) => meter.latest() ?? use)
  }
  return {
    meter,
    parts: [meter, room],
    /**
     * Adds details to the error of a rejected write: what is using the space, and how to free some.
     * Also triggers a garbage collection.
     */
    explain: async (error: DiskFullError, { isLimited }: { isLimited: boolean }) => {
      collector.collectSoon()
      if (isLimited) {
        const hint = 'ask an admin to free up space'
        return new DiskFullError("the node's disk is full", { hint, cause: error })
      }
      const unknown = disks.unknownSize()
      if (unknown) return new DiskFullError(unknown.message, { hint: unknown.hint!, cause: error })
      const state = metadataParts.state()
      const vault = state && overflowVaultOf(state)
      if (vault?.settings.isReadOnly) {
        const message = `${error.message}, and files can't move to the vault '${vault.name}' because it is read-only for this cluster`
        const hint = `if the old cluster is permanently gone, run: dps-node vault take-over ${vault.name}`
        return new DiskFullError(message, { hint, cause: error })
      }
      const { holds, hint } = await advice(await recentUse(), error.hint ?? MORE_SPACE)
      return new DiskFullError(`${error.message}${holds}`, { hint, cause: error })
    },
  }
}

/** Interval at which this node reports its disk usage while writes are waiting for space. */
const REPORT_MS = 1000
const EXPLAINED_MS = 15_000

const MORE_SPACE = 'give the node more space'

const NO_BALLAST =
  'free up 32 MiB on that disk first, because the node needs that space to delete its own data'

/**
 * Sums the sizes of the files in the data directory and on the other disks, excluding the chunk
 * volumes.
 */
async function folderBytes(paths: DataDirPaths, disks: readonly string[]): Promise<FolderBytes> {
  const sums = { chunks: 0, history: 0, ballast: 0, other: 0 }
  const kinds = new Map<string, keyof FolderBytes>([[join(paths.raft, PAGES_DIRECTORY), 'history']])
  for (const disk of disks) kinds.set(join(disk, 'ballast'), 'ballast')
  const roots = new Set([paths.root, ...disks])
  const skipped = new Set([...roots, ...disks.map((disk) => join(disk, 'chunks'))])
  /** Inodes already counted, so that hard-linked files count only once. */
  const linked = new Set<number>()
  const add = async (folder: string, inherited: keyof FolderBytes): Promise<void> => {
    // Files may be deleted during the walk.
    for (const name of await readdir(folder).catch((): string[] => [])) {
      const path = join(folder, name)
      if (skipped.has(path)) continue
      const kind = kinds.get(path) ?? inherited
      const stats = await lstat(path).catch(() => undefined)
      if (stats?.isDirectory()) await add(path, kind)
      else if (stats !== undefined && !linked.has(stats.ino)) {
        if (stats.nlink > 1) linked.add(stats.ino)
        sums[kind] += stats.size
      }
    }
  }
  for (const root of roots) await add(root, 'other')
  return sums
}
