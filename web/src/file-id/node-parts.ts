/**
 * Browser shims for the Node.js APIs that the node's CID code imports. The build substitutes this
 * module for `node:crypto` and other built-in modules.
 */
import { sha256 } from '@noble/hashes/sha2.js'

/** Creates an incremental SHA-256 hasher, in place of `crypto.createHash`. */
export const createHash = () => sha256.create()
/**
 * Returns the SHA-256 digest of `bytes`, in place of `crypto.hash`. The algorithm argument is
 * ignored.
 */
export const hash = (_algorithm: string, bytes: Uint8Array) => sha256(bytes)

/** Returns whether `bytes` is valid UTF-8, in place of `buffer.isUtf8`. */
export function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder('utf-8', { fatal: true }).decode(bytes)
    return true
  } catch {
    return false
  }
}

/** Does nothing, because the listener limit that it configures exists only in Node.js. */
export function setMaxListeners(): void {}

/** Always throws. The shared code imports it to load a native checksum, which CIDs don't use. */
export function createRequire(): never {
  throw new TypeError('native packages cannot be loaded in a browser')
}

/** Unused stub. The shared code imports it to calculate a node's memory budget. */
export const totalmem = () => 0

/** Unused stub. The shared code imports it to sync directories to disk. */
export const promises = {}

/** Unused stubs. The shared code imports them to watch a file that is being written. */
export const fstatSync = undefined
export const lstatSync = undefined

/** Unused stub. The shared code imports it to measure a file system. */
export const statfsSync = undefined

/** Unused stub. The shared code imports it to inspect other processes. */
export const readFileSync = undefined

/** Unused stubs. The shared code imports them to manage the small files in a data directory. */
export const existsSync = undefined
export const rmSync = undefined
export const dirname = undefined
export const join = undefined
export const isAbsolute = undefined
export const resolve = undefined

/** Unused stubs. The shared code imports them to rename files. */
export const basename = undefined
export const sep = undefined
export const promisify = undefined
export default {}
