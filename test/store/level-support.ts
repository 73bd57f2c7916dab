/** A chunk store on a real disk, and functions that damage it. */

import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { Level } from 'level'
import type { LevelDb } from '../../src/leveldb/index.js'
import { LevelChunkStore, type LevelChunkStoreInit } from '../../src/store/index.js'

export async function openStore(
  path: string,
  init: Partial<LevelChunkStoreInit> = {},
): Promise<LevelChunkStore> {
  const store = new LevelChunkStore({}, { path, ballastBytes: 0, ...init })
  await store.start()
  return store
}

/** The folders of a disk's volumes, the oldest first. */
export function volumesOf(disk: string): string[] {
  return readdirSync(join(disk, 'chunks'))
    .sort()
    .map((name) => join(disk, 'chunks', name))
}

/** The folder of the volume that takes a disk's appends. */
export function lastVolume(disk: string): string {
  return volumesOf(disk).at(-1)!
}

/**
 * Corrupts a volume of a stopped disk, and makes its repair fail, as a disk without space would.
 *
 * @returns lets the next repair succeed
 */
export function breakVolume(volume: string): () => void {
  rmSync(join(volume, 'CURRENT'))
  mkdirSync(join(volume, 'REPAIR'))
  return () => rmSync(join(volume, 'REPAIR'), { recursive: true })
}

/** Whether a file of a disk's volumes has the beginning of these bytes. */
export function hasBytes(disk: string, { bytes }: { bytes: Uint8Array }): boolean {
  const start = Buffer.from(bytes.subarray(0, 16))
  return volumesOf(disk).some((volume) =>
    readdirSync(volume, { withFileTypes: true, recursive: true }).some(
      (file) => file.isFile() && readFileSync(join(file.parentPath, file.name)).includes(start),
    ),
  )
}

export async function withLevel<T>(
  path: string,
  work: (db: Level<Uint8Array, Uint8Array>) => Promise<T>,
): Promise<T> {
  const db = new Level<Uint8Array, Uint8Array>(path, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    compression: false,
  })
  await db.open()
  try {
    return await work(db)
  } finally {
    await db.close()
  }
}

/** Flips a bit of a record. The store must be stopped. */
export function damageOnDisk(path: string, digest: Uint8Array, sequence: number): Promise<void> {
  return withLevel(
    volumesOf(path).findLast((each) => Number(basename(each)) <= sequence)!,
    async (db) => {
      for await (const [key, value] of db.iterator()) {
        const at = Number(Buffer.from(key).readBigUInt64BE(0))
        if (at !== sequence || Buffer.from(key).indexOf(digest) < 0) continue
        const flipped = Uint8Array.from(value)
        flipped[flipped.length >> 1]! ^= 1
        await db.put(key, flipped)
        // Replaces the old record in its table, because the store reads tables directly.
        await (db as LevelDb).compactRange(key, key)
        return
      }
      throw new Error('no such record')
    },
  )
}
