/** Constants that the client and server of the chunk exchange protocol must agree on. */
import { MAX_CHUNK_BYTES } from '../content/index.js'

export const EXCHANGE_PROTOCOL = '/dps/chunk/1.0.0'

export const METHOD = {
  find: 'find',
  has: 'has',
  retrieve: 'retrieve',
  retrieveMany: 'retrieve-many',
  store: 'store',
  storeWhenRoom: 'store-when-room',
  release: 'release',
  sync: 'sync',
  replicate: 'replicate',
} as const

/**
 * Maximum size, in bytes, of a block that is requested during a search. It is small because several
 * peers may send the same block.
 */
export const GIVEN_BYTES_MAX = 16 * 1024

/** Maximum size, in bytes, of a block in a `retrieve-many` response. */
export const SMALL_BLOCK_BYTES_MAX = 64 * 1024

/**
 * Maximum size, in bytes, of a frame body. It equals the maximum chunk size, since manifests are
 * smaller than that.
 */
export const CHUNK_BODY_BYTES_MAX = MAX_CHUNK_BYTES
