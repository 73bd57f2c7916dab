/**
 * Folder quotas, and the checks that keep a writer from using more space than its quota allows.
 *
 * Quotas are enforced by the state machine when a command is applied. By then the file's data has
 * already been stored, so {@link allowanceAt} and {@link checkQuota} make the same check in advance
 * and reject an oversized file early. Passing them does not guarantee that the commit succeeds.
 *
 * The replicated state counts only what has been committed, so each node closes two gaps locally.
 * {@link RunningPuts} limits the total size of the puts that are still in progress.
 * {@link GarbageBudget} limits how much can be written between garbage collections, because
 * rejected and aborted writes leave chunks on disk that no quota counts.
 *
 * Usage is measured in logical file sizes, before deduplication and replication, so it does not
 * reveal whether another user has stored the same data.
 */
import { DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import {
  BUDGETS,
  type CallerOptions,
  chargedFolders,
  type DirectoryId,
  FILES_BUDGET,
  isInScope,
  limitOf,
  listEntries,
  nearestFolder,
  PAST_BUDGET,
  type Place,
  placeOf,
  type QuotaInfo,
  quotaExceeded,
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

/**
 * Name suffix of a part folder that holds only the result of a finished upload. The result is kept
 * in case the client missed the response.
 */
export const ENDED = '.ended'

/**
 * A quota and its current usage. Sizes are logical file sizes, before deduplication and
 * replication.
 */
export interface QuotaState {
  path: string
  /**
   * Maximum total size, in bytes, of the current files. Unfinished uploads have a separate budget
   * of the same size.
   */
  limitBytes: number
  usedBytes: number
  uploadBytes: number
  /** Size, in bytes, of the trash and earlier versions. */
  pastBytes: number
  /** Upper limit for `pastBytes`. It depends on the size of the current files. */
  pastLimitBytes: number
  /** Size, in bytes, of the files that exist only in retained states. */
  historyBytes: number
  /** Number of current files, folders and symbolic links. */
  entries: number
  entriesLimit: number
}

/**
 * Lists and sets folder quotas, reports their usage, and cancels the uploads that count against
 * them.
 */
export class Quotas {
  readonly #metadata: StateClient

  constructor(metadata: StateClient) {
    this.#metadata = metadata
  }

  /** Lists all quotas, sorted by path. */
  async list(options: CallOptions = {}): Promise<QuotaState[]> {
    const found = quotas(await this.#metadata.read(options))
    return found.map(stateOf).sort((a, b) => (a.path < b.path ? -1 : 1))
  }

  /**
   * Returns the used and free space of a folder in bytes, as shown by `df`. Reads the local
   * replica.
   *
   * @param scope the caller's folders, which must contain `folder`
   * @returns `roomBytes`, the free space under the tightest quota within the scope, or `Infinity`;
   *   `usedBytes`, the size of the files under that quota (so that the two add up to its limit), or
   *   under `folder` if there is no quota; and `sharedRoomBytes`, the free space under the quotas
   *   above the scope, or `Infinity`. `sharedRoomBytes` depends on other users' files, so its exact
   *   value must not be shown to the caller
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

  /** Returns the total size, in bytes, of all files under a folder. Reads the local replica. */
  async sizeOf(folder: DirectoryId): Promise<number> {
    return usageOf(await this.#metadata.read({ stale: true }), folder).files.bytes
  }

  /**
   * Sets the quota of a folder.
   *
   * @param limitBytes the limit in bytes; 0 removes the quota
   * @throws NOT_FOUND if the folder does not exist, RESOURCE_EXHAUSTED if too many folders have a
   *   quota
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
   * Cancels all unfinished uploads to this folder or its subfolders that count against a quota, on
   * every node.
   *
   * @returns the number of uploads that were cancelled
   * @throws NOT_FOUND if the path does not exist, FAILED_PRECONDITION if it is not a folder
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
    // Act as the node, because the parts are stored outside the caller's folders.
    const asNode = { ...options, caller: undefined }
    for (const name of inParts) {
      const place = { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER, name] }
      await this.#metadata
        .execute({ type: 'remove', place, recursive: true }, asNode)
        .catch((error) => {
          // The upload has finished in the meantime.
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

/**
 * The space that is available for a new file under the applicable quotas. It is only advisory,
 * because the commit checks the quotas again.
 */
export interface QuotaAllowance extends ScopeOptions {
  /** Maximum size of the file in bytes, or `Infinity` if no quota applies. */
  bytes: number
  /** The error to throw if the file exceeds `bytes`. */
  problem: DpsError | undefined
  /** The quotas that apply, innermost first. */
  quotas?: readonly QuotaInfo[]
}

/**
 * Returns the nearest existing ancestor folder of `place`. A file stored at `place` is charged to
 * this folder.
 */
export function folderOfPlace(view: View, place: Place): DirectoryId {
  const above = { ...place, names: place.names.slice(0, -1) }
  return nearestFolder(view, above).directoryId ?? place.directoryId
}

/**
 * Computes how large a file at `place` may be under the quotas that apply there.
 *
 * @param options.isPart true for a part of an upload, which counts against the budget for uploads
 *   rather than the one for files
 */
export function allowanceAt(
  view: View,
  place: Place,
  { isPart = false, caller }: { isPart?: boolean } & CallerOptions = {},
): QuotaAllowance {
  const folder = folderOfPlace(view, place)
  const above = quotasAbove(view, folder)
  let room: QuotaAllowance = { bytes: Number.POSITIVE_INFINITY, problem: undefined }
  if (above.length === 0) return room
  const scope = scopeOfCaller(view, caller)
  const replacedBytes = sizeAt(view, place)
  // The declared size of an upload has already been charged to the quota.
  const { files, reservedBytes = 0 } = usageOf(view, folder)
  const ownBytes = isPart ? Math.max(0, reservedBytes - files.bytes) : 0
  const keepsPast = !isPart && undoWindows(view).windowMs(folder) > 0
  for (const quota of above) {
    for (const budget of BUDGETS) {
      if (!budget.kinds.includes(isPart ? 'uploads' : 'files')) continue
      // The folder may already be over its quota, but a smaller file can still replace a larger
      // one.
      const leftBytes = Math.max(
        0,
        limitOf(budget, quota.limitBytes).bytes - usedOf(budget, quota.usage).bytes,
      )
      const bytes =
        leftBytes + ownBytes + (keepsPast && budget.kinds.includes('past') ? 0 : replacedBytes)
      if (bytes < room.bytes)
        room = { bytes, problem: quotaExceeded(quota, budget, { scope }), quotas: above, scope }
    }
  }
  return room
}

/** Returns the size, in bytes, of the existing file at `place`, or 0 if there is none. */
export function sizeAt(view: View, place: Place): number {
  try {
    return statEntry(view, place).sizeBytes
  } catch {
    // The file does not exist yet.
    return 0
  }
}

/**
 * Checks that a file of the given size fits into the available space.
 *
 * @throws RESOURCE_EXHAUSTED if the file would exceed the quota of a folder that contains it
 */
export function checkQuota({ bytes, problem }: QuotaAllowance, sizeBytes: number): void {
  if (problem !== undefined && sizeBytes > bytes) throw problem
}

/**
 * Checks that an upload of the given size fits within the quotas, both as a finished file and
 * alongside the other unfinished uploads.
 *
 * @throws RESOURCE_EXHAUSTED if it would exceed a quota
 */
export function checkReservation(
  view: View,
  place: Place,
  sizeBytes: number,
  { caller }: CallerOptions,
): void {
  const room = allowanceAt(view, place, { caller })
  checkQuota(room, sizeBytes)
  const full = room.quotas?.find(
    ({ usage, limitBytes }) => usage.uploads.bytes + sizeBytes > limitBytes,
  )
  if (full !== undefined) throw quotaExceeded(full, UPLOADS_BUDGET, room)
}

/**
 * Passes a stream of unknown length through, calling `check` with the running total and the size of
 * each piece. `check` throws to fail the stream as soon as it becomes too long.
 */
export async function* withSizeCheck(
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

/**
 * Amount of data that may be written through a folder or link between two garbage collections, as a
 * multiple of its size limit. This is far above normal use, because garbage collection runs every
 * few minutes while files are changing.
 */
const GARBAGE_FACTOR = 10
/** Minimum size limit, in bytes, that is assumed when computing a garbage budget. */
const GARBAGE_LIMIT_BYTES_MIN = 1024 * 1024
/**
 * Minimum number of bytes charged per write, to account for the manifest and records that even the
 * smallest write creates.
 */
const WRITE_BYTES_MIN = 1024

/**
 * Limits how much garbage can accumulate through a folder with a quota, or through a link. Quotas
 * do not count rejected writes, aborted writes or deleted versions, but their chunks stay on disk
 * until garbage collection. Each node therefore accepts only a fixed multiple of the limit between
 * collections.
 */
export class GarbageBudget {
  readonly #uncollected: Pick<Uncollected, 'add' | 'bytesOf'>

  constructor(uncollected: Pick<Uncollected, 'add' | 'bytesOf'>) {
    this.#uncollected = uncollected
  }

  /**
   * Charges bytes to the budget before they are stored. Data that the cluster already has is
   * charged too, because the budget would otherwise reveal that the cluster has it.
   *
   * @throws RESOURCE_EXHAUSTED if the budget is exhausted, in which case nothing is charged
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
      const message = 'too much data has been written here since the last garbage collection'
      throw new DpsError('RESOURCE_EXHAUSTED', `${message}, including failed uploads`, {
        hint: 'try again in a few minutes; if that fails too, ask an admin to run: dps-node gc',
      })
    }
    for (const { name } of accounts) this.#uncollected.add(name, sizeBytes)
  }

  /** Charges a whole write to the budget, with a minimum of 1 KiB. See {@link take}. */
  takeWrite(limits: GarbageBudgetLimits, sizeBytes = 0): void {
    this.take(limits, Math.max(sizeBytes, WRITE_BYTES_MIN))
  }

  /**
   * Charges a stream's data to the budget as it is read, and fails the stream as soon as
   * {@link take} rejects it.
   */
  within(
    limits: GarbageBudgetLimits,
    source: AsyncIterable<Uint8Array>,
  ): AsyncIterable<Uint8Array> {
    return withSizeCheck(source, (_, moreBytes) => this.take(limits, moreBytes))
  }
}

interface GarbageBudgetLimits extends Pick<QuotaAllowance, 'quotas'> {
  link?: LinkLimit | undefined
}

/**
 * Tracks the size of the puts in progress on this node, because the replicated state counts their
 * data against quotas only after the commit.
 */
export class RunningPuts {
  /** Total size, in bytes, of the running puts under each quota, keyed by the quota's folder ID. */
  readonly #bytes = new Map<DirectoryId, number>()

  /**
   * Returns a function through which one put reports its current size. The function throws
   * RESOURCE_EXHAUSTED if the running puts together exceed a quota. Call it with a size of 0 when
   * the put has finished.
   */
  counter(): (room: QuotaAllowance, sizeBytes: number) => void {
    let countedBytes = 0
    return ({ quotas = [], scope }, sizeBytes) => {
      const moreBytes = sizeBytes - countedBytes
      const sumOf = ({ directoryId }: QuotaInfo) => (this.#bytes.get(directoryId) ?? 0) + moreBytes
      // In a folder that is already over its quota, files can still be replaced by smaller ones.
      const full = quotas.find(
        (quota) =>
          moreBytes > 0 && sumOf(quota) > Math.max(quota.limitBytes, quota.usage.files.bytes),
      )
      if (full !== undefined)
        throw quotaExceeded(full, { ...UPLOADS_BUDGET, name: 'arriving' }, { scope })
      countedBytes = sizeBytes
      for (const quota of quotas) {
        if (sumOf(quota) === 0) this.#bytes.delete(quota.directoryId)
        else this.#bytes.set(quota.directoryId, sumOf(quota))
      }
    }
  }
}
