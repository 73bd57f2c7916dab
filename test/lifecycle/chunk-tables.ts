/** Measures and corrupts the chunk databases of a disk, without using any code of the program. */
import { closeSync, openSync, readdirSync, readFileSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import type { Disk } from './machine.js'

const SAMPLE_BYTES = 64

/** Returns the files of the chunk databases. A running node may delete any of them at any time. */
function chunkFiles({ folder }: Disk): string[] {
  const list = (path: string): string[] =>
    unlessDeleted([], () => readdirSync(path, { withFileTypes: true })).flatMap((entry) =>
      entry.isDirectory() ? list(join(path, entry.name)) : join(path, entry.name),
    )
  return list(folder).filter((path) => path.includes('/chunks/'))
}

function unlessDeleted<T>(otherwise: T, use: () => T): T {
  try {
    return use()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return otherwise
    throw error
  }
}

/** Returns the total size of the chunk databases on these disks. */
export function storedBytes(disks: readonly Disk[]): number {
  const sizeOf = (path: string) => unlessDeleted(0, () => statSync(path).size)
  return disks.flatMap(chunkFiles).reduce((sum, path) => sum + sizeOf(path), 0)
}

/** Returns a few bytes of a file of random data, by which one of its chunks can be found. */
export function sampleOf(content: Buffer, random: () => number): Buffer {
  const at = SAMPLE_BYTES * Math.floor(random() * Math.floor(content.length / SAMPLE_BYTES))
  return Buffer.from(content.subarray(at, at + SAMPLE_BYTES))
}

/**
 * Flips a bit in the first `count` samples that the disk's tables contain, and returns how many it
 * has found. Only the bytes of chunks change, so LevelDB never parses corrupt input. The node must
 * be stopped.
 */
export function corruptSamples(disk: Disk, samples: readonly Buffer[], count: number): number {
  const tables = chunkFiles(disk)
    .filter((path) => path.endsWith('.ldb'))
    .map((path) => ({ path, bytes: readFileSync(path) }))
  let found = 0
  for (const sample of samples) {
    if (found === count) break
    const hits = tables.filter(({ bytes }) => bytes.includes(sample))
    for (const { path, bytes } of hits) {
      const file = openSync(path, 'r+')
      const middle = SAMPLE_BYTES / 2
      writeSync(file, Buffer.of(sample[middle]! ^ 1), 0, 1, bytes.indexOf(sample) + middle)
      closeSync(file)
    }
    if (hits.length > 0) found++
  }
  return found
}
