/** Reads one local file and stores it. */
import * as fs from 'node:fs'
import { open } from 'node:fs/promises'
import { promisify } from 'node:util'
import { localPath } from '../content/index.js'
import { SMALL_FILE_BYTES } from './file-limit.js'
import type { Ingest, Ingested, IngestOptions } from './ingest.js'
import type { LocalFile } from './known-files.js'
import { pathError } from './paths.js'
import { FileReader } from './reader.js'

/**
 * Promise wrappers around raw file descriptors. They use half the CPU time of a `FileHandle`, which
 * matters for many small files.
 */
const openFile = (path: string | Buffer) =>
  new Promise<number>((resolve, reject) => {
    fs.open(path, 'r', (error, file) => (error ? reject(error) : resolve(file)))
  })
const readBytes = promisify(fs.read)
const statFile = promisify(fs.fstat)
const closeFile = promisify(fs.close)

/**
 * Reads a local file and stores it. `changed` is true if the file did not match `stats` before or
 * after it was read.
 */
export async function readFile(
  ingest: Ingest,
  file: LocalFile,
  options: IngestOptions,
): Promise<{ ingested: Ingested; changed: boolean }> {
  const { path, stats } = file
  try {
    const small = stats.size <= SMALL_FILE_BYTES ? await readSmall(file) : undefined
    if (small !== undefined) {
      return { ingested: await ingest.small(small, options), changed: false }
    }
    const handle = await open(localPath(path), 'r')
    try {
      const ingested = await ingest.stream(new FileReader(handle), options)
      const after = await handle.stat({ bigint: true })
      const changed = BigInt(ingested.sizeBytes) !== stats.size || hasChanged(stats, after)
      return { ingested, changed }
    } finally {
      await handle.close()
    }
  } catch (error) {
    throw pathError(path, error)
  }
}

/** Reads a small file into memory. Returns undefined if the file no longer matches `stats`. */
async function readSmall({ path, stats }: LocalFile): Promise<Uint8Array | undefined> {
  const sizeBytes = Number(stats.size)
  // Read one byte more than the expected size, to detect whether the file has grown.
  const buffer = Buffer.allocUnsafe(sizeBytes + 1)
  const file = await openFile(localPath(path))
  try {
    const { bytesRead } = await readBytes(file, buffer, 0, buffer.length, 0)
    const after = await statFile(file, { bigint: true })
    if (bytesRead !== sizeBytes || hasChanged(stats, after)) return undefined
    return buffer.subarray(0, sizeBytes)
  } finally {
    await closeFile(file)
  }
}

function hasChanged(before: LocalFile['stats'], after: LocalFile['stats']): boolean {
  return after.size !== before.size || after.mtimeNs !== before.mtimeNs || after.ino !== before.ino
}
