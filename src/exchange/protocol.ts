/** Constants that both sides of the exchange must agree on. */
import { MAX_CHUNK_BYTES } from '../content/index.js'

export const EXCHANGE_PROTOCOL = '/dps/chunk/1.0.0'

export const METHOD = {
  has: 'has',
  retrieve: 'retrieve',
  retrieveMany: 'retrieve-many',
  store: 'store',
  storeWhenRoom: 'store-when-room',
  release: 'release',
  sync: 'sync',
  replicate: 'replicate',
} as const

/** Maximum size of a block in the reply to `retrieve-many`. */
export const SMALL_BLOCK_BYTES_MAX = 64 * 1024

/** Largest body of a frame: one chunk. Manifests are smaller. */
export const CHUNK_BODY_BYTES_MAX = MAX_CHUNK_BYTES
