/**
 * The read path: reads a file or folder by its CID, wherever its chunks are stored.
 *
 * Goals: every byte is verified, reading a range costs only the chunks in that range, and an
 * interrupted get can be resumed. Callers don't need to know whether chunks come from the local
 * disk, from a holder or from erasure-coded slices. Non-goals: the protocol between peers
 * (exchange), finding peers (network), and paths (drive).
 */

export { notingFetches } from './cache-writes.js'
export { type ChunkPlace, chunkPlaces } from './chunk-places.js'
export { composeStoreOf, keepManifests } from './compose-store.js'
export { describe } from './describe.js'
export { ExtentSession } from './extent-session.js'
export { FETCH_TIMEOUT_MS, Fetcher, type FetchGuard, type FetchPin } from './fetch.js'
export { getIfIntact } from './fetch-run.js'
export { ContentHandle, type OpenContent } from './handle.js'
export { HandleMemory, type HandleMemoryInit } from './handle-memory.js'
export { type Missing, missingOf } from './missing.js'
export {
  type BlockRef,
  type ContentSession,
  type FilesNetwork,
  offlineNetwork,
  type SessionOptions,
  type SessionWrapper,
} from './network.js'
export { OpenExtents } from './open-extents.js'
export { outageNotice } from './outage-notice.js'
export { longerPinNotice } from './pin-notice.js'
export { providersOf, strangersOf } from './providers.js'
export { allSettledOrThrow, fetchInRuns, wrongFileHash } from './runs.js'
export { shapeOf } from './shape.js'
export { SlicedExtent, type SlicedExtentComponents, sharedChunks } from './sliced-extent.js'
export { readStoredFile } from './small-files.js'
export { PRIVACY_UNKNOWN, SwarmNetwork } from './swarm.js'
export * from './types.js'
