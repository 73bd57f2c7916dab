/** What the node's code for CIDs needs of Node.js. The build puts it in the place of `node:crypto` and the like. */
import { sha256 } from '@noble/hashes/sha2.js'

export const createHash = () => sha256.create()
export const hash = (_algorithm: string, bytes: Uint8Array) => sha256(bytes)

export function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder('utf-8', { fatal: true }).decode(bytes)
    return true
  } catch {
    return false
  }
}

/** Limits a warning that only Node.js gives. */
export function setMaxListeners(): void {}

/** Only imported, for a native checksum that CIDs don't use. */
export function createRequire(): never {
  throw new TypeError('native packages cannot be loaded in a browser')
}

/** Only imported, for the memory budget of a node. */
export const totalmem = () => 0

/** Only imported, for syncing folders. */
export const promises = {}

/** Only imported, for watching a file that is written. */
export const fstatSync = undefined
export const lstatSync = undefined

/** Only imported, for measuring a file system. */
export const statfsSync = undefined

/** Only imported, for looking at other processes. */
export const readFileSync = undefined

/** Only imported, for the small files of a data directory. */
export const existsSync = undefined
export const rmSync = undefined
export const dirname = undefined
export const join = undefined
export const isAbsolute = undefined
export const resolve = undefined

/** Only imported, for renaming files. */
export const basename = undefined
export const sep = undefined
export const promisify = undefined
export default {}
