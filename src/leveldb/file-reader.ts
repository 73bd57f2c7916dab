/**
 * Reads the files of a database, and distinguishes a bad sector from a failure of the whole disk.
 *
 * An I/O error can be transient: a disk that is spinning up or has a loose cable fails all requests
 * for a while. So after an I/O error we write a small file to the same folder and retry the read. A
 * sector counts as bad only if that write succeeds and the sector is still unreadable. Its bytes
 * are then replaced with filler, which fails every checksum, so callers need only one code path for
 * unreadable and corrupt data.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { copyFile, type FileHandle, open, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'

const SECTOR_BYTES = 4096
/**
 * Byte value that replaces unreadable sectors. It is not zero, because zeros at the end of a log
 * look like an interrupted write.
 */
const FILLER = 0xff
const PROBE_FILE = 'PROBE'

/**
 * Reads a whole file, replacing bad sectors with filler. File system errors are propagated, except
 * that EIO is thrown only if the whole disk is failing.
 */
export type ReadFile = (path: string) => Promise<Buffer>

/**
 * Creates a file reader that reuses one buffer, so each result is valid only until the next read.
 * With a new buffer per file, a large database would fill memory faster than the garbage collector
 * frees it.
 */
export function fileReader(): ReadFile {
  let buffer = Buffer.alloc(0)
  return async (path) => {
    const file = await open(path)
    try {
      const { size } = await file.stat()
      // Allocate some headroom, because most tables are about as large as the first one.
      if (size > buffer.length) buffer = Buffer.allocUnsafe(Math.ceil(size * 1.25))
      const bytes = buffer.subarray(0, size)
      return await readInto(bytes, file, 0).catch(async (error) => {
        if (!isIoError(error) || !(await canWrite(dirname(path)))) throw error
        return readSectors(bytes, file)
      })
    } finally {
      await file.close()
    }
  }
}

/** Reads a whole file into a newly allocated buffer. See {@link ReadFile}. */
export function readWholeFile(path: string): Promise<Buffer> {
  return fileReader()(path)
}

/**
 * Reads a whole file synchronously. Unlike {@link readWholeFile}, it returns an empty buffer if any
 * sector is bad.
 */
export function readWholeFileSync(path: string): Buffer {
  for (let isRetry = false; ; isRetry = true) {
    try {
      return readFileSync(path)
    } catch (error) {
      if (isIoError(error) && isRetry) return Buffer.alloc(0)
      if (!isIoError(error) || !canWriteSync(dirname(path))) throw error
    }
  }
}

/**
 * Copies a file without writing to the source disk. Unreadable sectors are replaced with filler in
 * the copy.
 */
export async function copyReadable(from: string, to: string): Promise<void> {
  try {
    await copyFile(from, to)
  } catch (error) {
    if (!isIoError(error)) throw error
    const file = await open(from)
    try {
      await writeFile(to, await readSectors(Buffer.allocUnsafe((await file.stat()).size), file))
    } finally {
      await file.close()
    }
  }
}

/**
 * Fills `bytes` with the file's data, starting at `position`.
 *
 * @returns the filled part of `bytes`, which is shorter if the file ends early
 */
async function readInto(bytes: Buffer, file: FileHandle, position: number): Promise<Buffer> {
  let length = 0
  while (length < bytes.length) {
    const { bytesRead } = await file.read(bytes, length, bytes.length - length, position + length)
    if (bytesRead === 0) break
    length += bytesRead
  }
  return bytes.subarray(0, length)
}

async function readSectors(bytes: Buffer, file: FileHandle): Promise<Buffer> {
  for (let at = 0; at < bytes.length; at += SECTOR_BYTES) {
    const sector = bytes.subarray(at, at + SECTOR_BYTES).fill(FILLER)
    await readInto(sector, file, at).catch((error) => {
      if (!isIoError(error)) throw error
    })
  }
  return bytes
}

async function canWrite(folder: string): Promise<boolean> {
  const path = join(folder, PROBE_FILE)
  try {
    await writeFile(path, PROBE_FILE, { flush: true })
    await rm(path, { force: true })
    return true
  } catch (error) {
    return isFull(error)
  }
}

function canWriteSync(folder: string): boolean {
  const path = join(folder, PROBE_FILE)
  try {
    writeFileSync(path, PROBE_FILE, { flush: true })
    rmSync(path, { force: true })
    return true
  } catch (error) {
    return isFull(error)
  }
}

function isIoError(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === 'EIO'
}

/**
 * Checks whether an error means that the disk is full, which shows that the disk is still
 * responding.
 */
function isFull(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')
}
