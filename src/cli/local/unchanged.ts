/**
 * Checks whether existing local files already match the versions being downloaded. Only their
 * content is compared, never their timestamps.
 */
import { closeSync, openSync, readFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import {
  AUTO_CHUNKING,
  type Chunking,
  FileTreeBuilder,
  fastCdcChunking,
  fixedChunking,
  formatCid,
  localPath,
  MAX_CHUNK_BYTES,
  MIN_CHUNK_BYTES,
  sha256,
} from '../../content/index.js'
import type { Downloader } from '../api/downloaders.js'
import { isInterruption } from '../api/retrying-node.js'
import { matchingBytes } from './download.js'
import { READ_FLAGS } from './read-flags.js'

const COMPARED_BYTES = 1024 * 1024

/**
 * Checks whether small local files match a CID by hashing them, without contacting a node. A CID
 * depends on the chunking parameters, which folders don't record, so the matcher tries all common
 * parameters, starting with the ones that matched last.
 */
export class SmallFileMatcher {
  readonly #chunkings: Chunking[] = [AUTO_CHUNKING, fastCdcChunking()]

  constructor() {
    for (let size = MIN_CHUNK_BYTES; size <= MAX_CHUNK_BYTES; size *= 2) {
      this.#chunkings.push(fixedChunking(size))
    }
  }

  /**
   * Returns true if the file definitely has this CID. Returns false for a file that is unreadable
   * or was chunked in an unusual way.
   */
  async matches(path: string, cid: string): Promise<boolean> {
    const bytes = readSmall(path)
    if (bytes === undefined || bytes.length > MIN_CHUNK_BYTES) return false
    const digest = sha256(bytes)
    for (const chunking of [...this.#chunkings]) {
      const builder = new FileTreeBuilder(chunking, () => {})
      if (bytes.length > 0) builder.add(digest, bytes.length)
      if (formatCid((await builder.finish(digest)).cid) !== cid) continue
      this.#chunkings.unshift(...this.#chunkings.splice(this.#chunkings.indexOf(chunking), 1))
      return true
    }
    return false
  }
}

/** Checks whether a small local file contains exactly these bytes. */
export function hasBytes(path: string, bytes: Uint8Array): boolean {
  return readSmall(path)?.equals(bytes) === true
}

function readSmall(path: string): Buffer | undefined {
  try {
    const file = openSync(localPath(path), READ_FLAGS)
    try {
      return readFileSync(file)
    } finally {
      closeSync(file)
    }
  } catch {
    return undefined
  }
}

/**
 * Checks whether a local file matches the chunk digests of a CID. This works with any chunking.
 *
 * @returns undefined if the source can't list the chunks, or if the comparison could not be
 *   completed
 * @throws if the connection to the node is permanently lost
 */
export async function hasChunksOf(
  path: string,
  source: Downloader,
  { cid, sizeBytes }: { cid: string; sizeBytes: number },
): Promise<boolean | undefined> {
  if (source.chunks === undefined) return undefined
  let isListed = false
  const listed = async function* () {
    for await (const chunk of source.chunks!(cid)) {
      isListed = true
      yield chunk
    }
  }
  try {
    const file = await open(localPath(path), READ_FLAGS)
    const matching = await matchingBytes(file, listed(), () => {}).finally(() => file.close())
    return isListed ? matching === sizeBytes : undefined
  } catch (error) {
    if (isInterruption(error)) throw error
    return undefined
  }
}

/** Checks whether two files have identical content. Returns false if either one can't be read. */
export async function haveSameBytes(a: string, b: string): Promise<boolean> {
  const files = await Promise.allSettled([a, b].map((path) => open(localPath(path), READ_FLAGS)))
  const opened = files.flatMap((file) => (file.status === 'fulfilled' ? file.value : []))
  try {
    if (opened.length < 2) return false
    const length = Math.min(COMPARED_BYTES, (await opened[0]!.stat()).size + 1)
    const buffers = opened.map(() => Buffer.allocUnsafe(length))
    while (true) {
      const [left, right] = await Promise.all(
        opened.map(async (file, i) => {
          const { buffer, bytesRead } = await file.read(buffers[i]!, 0, length, null)
          return buffer.subarray(0, bytesRead)
        }),
      )
      if (!left!.equals(right!)) return false
      if (left!.length === 0) return true
    }
  } catch {
    return false
  } finally {
    await Promise.all(opened.map((file) => file.close()))
  }
}
