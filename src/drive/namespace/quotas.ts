/** Limits for the sizes of folders. */
import type { DpsError } from '../../base/index.js'
import {
  folderFull,
  leastRoom,
  type MetadataClient,
  nearestFolder,
  type Place,
  placeOf,
  quotas,
  statEntry,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { ExpectedVersion } from './types.js'

export interface QuotaState {
  path: string
  limitBytes: number
  usedBytes: number
  /** Whether the cluster still counts the files. */
  isCounting: boolean
}

export class Quotas {
  readonly #metadata: Pick<MetadataClient, 'execute' | 'read'>

  constructor(metadata: Pick<MetadataClient, 'execute' | 'read'>) {
    this.#metadata = metadata
  }

  async list(options: CallOptions = {}): Promise<QuotaState[]> {
    const found = quotas(await this.#metadata.read(options))
    return found
      .map(({ path, limitBytes, usedBytes, marked }) => {
        return { path, limitBytes, usedBytes, isCounting: marked > 0 }
      })
      .sort((a, b) => (a.path < b.path ? -1 : 1))
  }

  /** @param limitBytes 0: no limit any more */
  async set(
    path: string,
    limitBytes: number,
    { version: expected, ...options }: CallOptions & ExpectedVersion = {},
  ): Promise<void> {
    const place = placeOf(path)
    await this.#metadata.execute({ type: 'setQuota', place, limitBytes, expected }, options)
  }
}

/** How large a file may become. The command that adds it checks this again. */
export interface Room {
  bytes: number
  /** The error for a larger file. */
  problem: DpsError | undefined
}

export function roomAt(view: View, place: Place): Room {
  const folder = nearestFolder(view, { ...place, names: place.names.slice(0, -1) })
  const quota = leastRoom(view, folder.directoryId ?? place.directoryId)
  if (quota === undefined) return { bytes: Number.POSITIVE_INFINITY, problem: undefined }
  const { limitBytes, usedBytes } = quota
  // The folder may be too large already. A smaller file can still replace a larger one.
  const leftBytes = Math.max(0, limitBytes - usedBytes)
  return { bytes: leftBytes + sizeAt(view, place), problem: folderFull(quota) }
}

/** The size of the file that the new one replaces. */
function sizeAt(view: View, place: Place): number {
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

/** Ends a stream of unknown length with an error as soon as it is too long. */
export async function* within(
  source: AsyncIterable<Uint8Array>,
  room: () => Room | undefined,
): AsyncGenerator<Uint8Array, void, void> {
  let sizeBytes = 0
  for await (const piece of source) {
    sizeBytes += piece.byteLength
    const known = room()
    if (known !== undefined) checkRoom(known, sizeBytes)
    yield piece
  }
}
