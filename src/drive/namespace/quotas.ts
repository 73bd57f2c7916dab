/** Quotas of folders. The commands of the state enforce them. The checks here refuse a file before its bytes are stored. */
import { DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import {
  BUDGETS,
  type CallerOptions,
  chargedFolders,
  type DirectoryId,
  FILES_BUDGET,
  folderFull,
  isInScope,
  limitOf,
  listEntries,
  nearestFolder,
  PAST_BUDGET,
  type Place,
  placeOf,
  type QuotaInfo,
  quotas,
  quotasAbove,
  ROOT_DIRECTORY,
  readEntry,
  type Scope,
  type ScopeOptions,
  type StateClient,
  scopeOfCaller,
  statEntry,
  UPLOADS_BUDGET,
  undoWindows,
  usageOf,
  usedOf,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { Uncollected } from '../../store/index.js'
import type { ExpectedVersion, LinkLimit } from './types.js'

/** A part folder with this ending has only the result of an upload, for a client that has lost the answer. */
export const ENDED = '.ended'

/** A quota and its use. Sizes are those of the files, before deduplication and without their copies. */
export interface QuotaState {
  path: string
  /** For the current files. Unfinished uploads may have as much again. */
  limitBytes: number
  usedBytes: number
  uploadBytes: number
  /** The trash and earlier versions. */
  pastBytes: number
  /** How large `pastBytes` may become beside the current files. */
  pastLimitBytes: number
  /** What stays only for sealed states. */
  historyBytes: number
  /** Current files, folders and symlinks. */
  entries: number
  entriesLimit: number
}

export class Quotas {
  readonly #metadata: StateClient

  constructor(metadata: StateClient) {
    this.#metadata = metadata
  }

  /** All quotas, sorted by path. */
  async list(options: CallOptions = {}): Promise<QuotaState[]> {
    const found = quotas(await this.#metadata.read(options))
    return found.map(stateOf).sort((a, b) => (a.path < b.path ? -1 : 1))
  }

  /**
   * Returns the figures that `df` shows for a folder, in bytes, by a stale read.
   *
   * @param scope the caller's folders, which must contain `folder`
   * @returns `roomBytes`: what the tightest quota within the scope still allows, or `Infinity`. `usedBytes`: the size of
   * the files under that quota, so that both add up to its limit, or else of the files below `folder`.
   * `sharedRoomBytes`: what the quotas above the scope still allow, or `Infinity`. That depends on the files of other
   * people, so the caller must not get the exact figure
   */
  async space(
    folder: DirectoryId,
    scope: Scope | undefined,
  ): Promise<{ usedBytes: number; roomBytes: number; sharedRoomBytes: number }> {
    const view = await this.#metadata.read({ stale: true })
    const limits = quotasAbove(view, folder)
      .map(({ path, limitBytes, usage }) => {
        const usedBytes = usage.files.bytes
        const roomBytes = Math.max(0, limitBytes - usedBytes)
        return { usedBytes, roomBytes, isOwn: isInScope(scope, path) }
      })
      .sort((a, b) => a.roomBytes - b.roomBytes)
    const own = limits.find(({ isOwn }) => isOwn)
    return {
      usedBytes: own?.usedBytes ?? usageOf(view, folder).files.bytes,
      roomBytes: own?.roomBytes ?? Infinity,
      sharedRoomBytes: limits.find(({ isOwn }) => !isOwn)?.roomBytes ?? Infinity,
    }
  }

  /** The size in bytes of all files below a folder, by a stale read. */
  async sizeOf(folder: DirectoryId): Promise<number> {
    return usageOf(await this.#metadata.read({ stale: true }), folder).files.bytes
  }

  /**
   * Sets the quota of a folder.
   *
   * @param limitBytes 0 removes the quota
   * @throws NOT_FOUND if the folder doesn't exist, RESOURCE_EXHAUSTED if too many folders have a quota
   */
  async set(
    path: string,
    limitBytes: number,
    { version: expected, ...options }: CallOptions & ExpectedVersion = {},
  ): Promise<void> {
    const place = placeOf(path)
    await this.#metadata.execute({ type: 'setQuota', place, limitBytes, expected }, options)
  }

  /**
   * Ends the unfinished uploads that count for a quota in this folder or below it, on all nodes.
   *
   * @returns their number
   * @throws NOT_FOUND, FAILED_PRECONDITION if the path is no folder
   */
  async cancelUploads(path: string, options: CallOptions = {}): Promise<number> {
    const view = await this.#metadata.read(options)
    const { directoryId: folder } = statEntry(view, placeOf(path))
    if (folder === undefined) throw new DpsError('FAILED_PRECONDITION', `${path} is not a folder`)
    const isBelow = (id: DirectoryId) =>
      [...chargedFolders(view, id)].includes(folder) && quotasAbove(view, id).length > 0
    const inParts: string[] = []
    const parts = readEntry(view, ROOT_DIRECTORY, UPLOADS_FOLDER)
    for await (const page of parts?.kind === 'directory'
      ? listEntries(view, parts.directoryId, options)
      : []) {
      for (const { name, directoryId } of page)
        if (directoryId !== undefined && !name.endsWith(ENDED) && isBelow(directoryId))
          inParts.push(name)
    }
    // The parts aren't in the caller's folders.
    const asNode = { ...options, caller: undefined }
    for (const name of inParts) {
      const place = { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER, name] }
      await this.#metadata
        .execute({ type: 'remove', place, recursive: true }, asNode)
        .catch((error) => {
          // It has ended meanwhile.
          if (!(error instanceof DpsError && error.code === 'NOT_FOUND')) throw error
        })
    }
    return inParts.length
  }
}

function stateOf({ path, limitBytes, usage }: QuotaInfo): QuotaState {
  return {
    path,
    limitBytes,
    usedBytes: usage.files.bytes,
    uploadBytes: usage.uploads.bytes,
    pastBytes: usage.past.bytes,
    pastLimitBytes: Math.max(0, limitOf(PAST_BUDGET, limitBytes).bytes - usage.files.bytes),
    historyBytes: usage.history.bytes,
    entries: usage.files.entries,
    entriesLimit: limitOf(FILES_BUDGET, limitBytes).entries,
  }
}

/** How large a file may become. The command that adds it checks this again. */
export interface Room extends ScopeOptions {
  /** `Infinity` if no quota applies. */
  bytes: number
  /** The error for a larger file. */
  problem: DpsError | undefined
  /** The quotas that apply, the nearest first. */
  quotas?: readonly QuotaInfo[]
}

/** The existing folder in which a file at this place counts. */
export function folderOfPlace(view: View, place: Place): DirectoryId {
  const above = { ...place, names: place.names.slice(0, -1) }
  return nearestFolder(view, above).directoryId ?? place.directoryId
}

/** @param options.isPart true for a part of an upload, which counts as an upload and not as a file */
export function roomAt(
  view: View,
  place: Place,
  { isPart = false, caller }: { isPart?: boolean } & CallerOptions = {},
): Room {
  const folder = folderOfPlace(view, place)
  const above = quotasAbove(view, folder)
  let room: Room = { bytes: Number.POSITIVE_INFINITY, problem: undefined }
  if (above.length === 0) return room
  const scope = scopeOfCaller(view, caller)
  const replacedBytes = sizeAt(view, place)
  // The quota counts the announced size of an upload already.
  const { files, reservedBytes = 0 } = usageOf(view, folder)
  const ownBytes = isPart ? Math.max(0, reservedBytes - files.bytes) : 0
  const keepsPast = !isPart && undoWindows(view).windowMs(folder) > 0
  for (const quota of above) {
    for (const budget of BUDGETS) {
      if (!budget.kinds.includes(isPart ? 'uploads' : 'files')) continue
      // The folder may be too large already. A smaller file can still replace a larger one.
      const leftBytes = Math.max(
        0,
        limitOf(budget, quota.limitBytes).bytes - usedOf(budget, quota.usage).bytes,
      )
      const bytes =
        leftBytes + ownBytes + (keepsPast && budget.kinds.includes('past') ? 0 : replacedBytes)
      if (bytes < room.bytes)
        room = { bytes, problem: folderFull(quota, budget, { scope }), quotas: above, scope }
    }
  }
  return room
}

/** The size of the file that the new one replaces. */
export function sizeAt(view: View, place: Place): number {
  try {
    return statEntry(view, place).sizeBytes
  } catch {
    // There is none yet.
    return 0
  }
}

/** @throws RESOURCE_EXHAUSTED if the file is too large for the folders above it */
export function checkRoom({ bytes, problem }: Room, sizeBytes: number): void {
  if (problem !== undefined && sizeBytes > bytes) throw problem
}

/** @throws RESOURCE_EXHAUSTED if there is no room for the file, or for its upload beside the other unfinished ones */
export function checkReservation(
  view: View,
  place: Place,
  sizeBytes: number,
  { caller }: CallerOptions,
): void {
  const room = roomAt(view, place, { caller })
  checkRoom(room, sizeBytes)
  const full = room.quotas?.find(
    ({ usage, limitBytes }) => usage.uploads.bytes + sizeBytes > limitBytes,
  )
  if (full !== undefined) throw folderFull(full, UPLOADS_BUDGET, room)
}

/** Ends a stream of unknown length with an error as soon as it is too long. */
export async function* within(
  source: AsyncIterable<Uint8Array>,
  check: (sizeBytes: number, moreBytes: number) => void,
): AsyncGenerator<Uint8Array, void, void> {
  let sizeBytes = 0
  for await (const piece of source) {
    sizeBytes += piece.byteLength
    check(sizeBytes, piece.byteLength)
    yield piece
  }
}

/** Far above ordinary use, because garbage collection runs every few minutes while files change. */
const GARBAGE_FACTOR = 10
/** A smaller limit counts as this one. */
const GARBAGE_LIMIT_BYTES_MIN = 1024 * 1024
/** For the manifest and the records of even the smallest write. */
const WRITE_BYTES_MIN = 1024

/**
 * Bounds the garbage of a folder with a quota, and of a link. The state doesn't count refused and aborted writes, nor
 * dropped versions, but their chunks stay until garbage collection. So each node accepts only a multiple of the limit until then.
 */
export class GarbageBudget {
  readonly #uncollected: Pick<Uncollected, 'add' | 'bytesOf'>

  constructor(uncollected: Pick<Uncollected, 'add' | 'bytesOf'>) {
    this.#uncollected = uncollected
  }

  /**
   * Counts bytes before they are stored. Bytes that the cluster has already count too, because otherwise the count
   * would reveal that it has them.
   *
   * @throws RESOURCE_EXHAUSTED if the budget is used up. Nothing is counted then
   */
  take({ quotas = [], link }: GarbageBudgetLimits, sizeBytes: number): void {
    const accounts = quotas.map(({ directoryId, limitBytes }) => ({
      name: `folder ${directoryId}`,
      limitBytes,
    }))
    if (link?.limitBytes) accounts.push({ name: `link ${link.id}`, limitBytes: link.limitBytes })
    for (const { name, limitBytes } of accounts) {
      const bytesMax = GARBAGE_FACTOR * Math.max(limitBytes, GARBAGE_LIMIT_BYTES_MIN)
      if (this.#uncollected.bytesOf(name) + sizeBytes <= bytesMax) continue
      const message = 'too much was written here since the last garbage collection'
      throw new DpsError('RESOURCE_EXHAUSTED', `${message}, including failed uploads`, {
        hint: 'try again in a few minutes; if that fails too, ask an admin to run: dps-node gc',
      })
    }
    for (const { name } of accounts) this.#uncollected.add(name, sizeBytes)
  }

  /** Like {@link take}, for a whole write, which counts as at least 1 KiB. */
  takeWrite(limits: GarbageBudgetLimits, sizeBytes = 0): void {
    this.take(limits, Math.max(sizeBytes, WRITE_BYTES_MIN))
  }

  /** Ends a stream with an error as soon as {@link take} refuses its bytes. */
  within(
    limits: GarbageBudgetLimits,
    source: AsyncIterable<Uint8Array>,
  ): AsyncIterable<Uint8Array> {
    return within(source, (_, moreBytes) => this.take(limits, moreBytes))
  }
}

interface GarbageBudgetLimits extends Pick<Room, 'quotas'> {
  link?: LinkLimit | undefined
}

const sendFewer = () => 'send fewer files at a time'

/** The bytes of the puts that run on this node. The state counts them only when they are committed. */
export class RunningPuts {
  /** By the folder with the quota. */
  readonly #bytes = new Map<DirectoryId, number>()

  /** Returns the counter of one put. Set it to 0 when the put has ended. It throws RESOURCE_EXHAUSTED. */
  counter(): (room: Room, sizeBytes: number) => void {
    let countedBytes = 0
    return ({ quotas = [], scope }, sizeBytes) => {
      const moreBytes = sizeBytes - countedBytes
      const sumOf = ({ directoryId }: QuotaInfo) => (this.#bytes.get(directoryId) ?? 0) + moreBytes
      // The files of a folder that is too large already can be replaced by smaller ones.
      const full = quotas.find(
        (quota) =>
          moreBytes > 0 && sumOf(quota) > Math.max(quota.limitBytes, quota.usage.files.bytes),
      )
      if (full !== undefined)
        throw folderFull(
          full,
          { ...UPLOADS_BUDGET, hint: sendFewer, hintBelow: sendFewer },
          { scope },
        )
      countedBytes = sizeBytes
      for (const quota of quotas) {
        if (sumOf(quota) === 0) this.#bytes.delete(quota.directoryId)
        else this.#bytes.set(quota.directoryId, sumOf(quota))
      }
    }
  }
}
