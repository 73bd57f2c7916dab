/**
 * The format of snapshots. A snapshot refers to one sealed state of the cluster. It is written
 * last, so everything that it refers to is already in the vault.
 */
import * as z from 'zod/mini'
import { newerDataError } from '../../base/index.js'
import { type Block, parseBlock, parseNote } from '../../signed-history/index.js'
import { corruptObject, hashInName } from './envelope.js'

/** Number of history blocks in each blob of the stored chain. Snapshots share these blobs. */
export const BLOCKS_PER_BLOB = 64

const whole = z.int().check(z.nonnegative())
const NOTES = z.array(z.string()).check(z.minLength(1))

const FIELDS = z.object({
  /** A sequence number that orders the snapshots independently of any clock. */
  sequence: whole,
  /** The name of the vault, which cold storage policies use to refer to it. */
  vault: z.string(),
  /** The folders that the snapshot backs up. */
  paths: z.array(z.string()),
  /**
   * The folders and buckets that are deliberately excluded from the backup. Absent if there are
   * none. Requires feature level 2.
   */
  excludedPaths: z.optional(z.array(z.string())),
  /** The digests of the blobs that contain the earlier history blocks. */
  chain: z.array(z.string().check(z.regex(/^[0-9a-f]{64}$/))),
  /**
   * The signed history blocks that follow those in `chain`. The last one seals the snapshot's
   * state.
   */
  blocks: NOTES,
  /**
   * The CIDs of the files that could not be read, and any entries of `paths` that were not folders.
   */
  missing: z.array(z.string()),
  /**
   * Settings that are not part of the sealed state. Together with the following fields, they give a
   * rebuilt cluster the same retention, locking and upload behavior as the original.
   */
  rules: z.object({
    retention: z.object({
      allMs: whole,
      hourlyMs: whole,
      dailyMs: whole,
      weeklyMs: whole,
      monthlyMs: whole,
    }),
    undoWindowMs: whole,
    policies: z.array(z.tuple([whole, z.string()])),
    quotas: z.array(z.tuple([whole, whole])),
    undoWindows: z.array(z.tuple([whole, whole])),
  }),
  lockMs: whole,
  limitBytesPerSecond: whole,
  isOverflow: z.optional(z.boolean()),
  /** The cluster's feature level. Absent for level 1. */
  level: z.optional(whole),
})

export type SnapshotFields = z.infer<typeof FIELDS>

export interface VaultSnapshot extends SnapshotFields {
  /** The name of the snapshot's object in the store. */
  name: string
  /** The short id (12 hex digits) with which users select the snapshot. */
  id: string
  /** The history block that sealed the snapshot's state. */
  block: Block
  /**
   * The upload time according to the store's clock. Unlike the block's timestamp, it can't be
   * forged by a member.
   */
  storedAtMs: number
}

/**
 * Parses the decrypted JSON of a snapshot.
 *
 * @throws the error from `newerDataError` if only a newer version can decode it, or DATA_LOSS if it
 *   is corrupt
 */
export function decodeSnapshot(
  { name, storedAtMs }: { name: string; storedAtMs: number },
  bytes: Buffer,
): VaultSnapshot {
  let level: number | undefined
  try {
    const json = JSON.parse(bytes.toString())
    level = FIELDS.shape.level.parse(json.level)
    const fields = FIELDS.parse(json)
    return {
      ...fields,
      name,
      id: snapshotIdOf(name),
      storedAtMs,
      block: parseBlock(parseNote(fields.blocks.at(-1)!).text),
    }
  } catch (cause) {
    throw newerDataError('the vault', level) ?? corruptObject(name, cause)
  }
}

/**
 * Parses a blob that contains a list of signed history blocks.
 *
 * @throws DATA_LOSS if the blob is corrupt
 */
export function decodeBlocks(bytes: Buffer): string[] {
  try {
    return NOTES.parse(JSON.parse(bytes.toString()))
  } catch (cause) {
    throw corruptObject('a list of history blocks', cause)
  }
}

/** Compares two snapshots, for sorting from oldest to newest. */
export function compareSnapshots(a: VaultSnapshot, b: VaultSnapshot): number {
  return a.sequence - b.sequence || a.block.height - b.block.height || a.storedAtMs - b.storedAtMs
}

/** Returns the short id that users see for a snapshot: the first 12 hex digits of its hash. */
export function snapshotIdOf(name: string): string {
  return hashInName(name).slice(0, 12)
}
