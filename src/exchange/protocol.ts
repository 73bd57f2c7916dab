/** Constants that both sides of the exchange must agree on. */
import { MAX_CHUNK_BYTES } from '../content/index.js'

export const EXCHANGE_PROTOCOL = '/dps/chunk/1.0.0'

export const METHOD = {
  has: 'has',
  retrieve: 'retrieve',
  store: 'store',
  storeWhenRoom: 'store-when-room',
  release: 'release',
  sync: 'sync',
  replicate: 'replicate',
} as const

/** Largest body of a frame: one chunk. Manifests are smaller. */
export const CHUNK_BODY_BYTES_MAX = MAX_CHUNK_BYTES
