/** A snapshot names one sealed state. It is written last, so the vault has everything that it refers to. */
import * as z from 'zod/mini'
import { newerData } from '../../base/index.js'
import { type Block, parseBlock, parseNote } from '../../chain/index.js'
import { damagedObject, hashInName } from './envelope.js'

/** The chain is stored in blobs of this many blocks, which snapshots share. */
export const BLOCKS_PER_BLOB = 64

const whole = z.int().check(z.nonnegative())
const NOTES = z.array(z.string()).check(z.minLength(1))

const FIELDS = z.object({
  /** Orders the snapshots, whatever the clocks said. */
  sequence: whole,
  /** The name of the vault, by which cold policies refer to it. */
  vault: z.string(),
  /** The folders whose contents are in the vault. */
  paths: z.array(z.string()),
  /** The folders and buckets whose contents are left out on purpose. Absent if there are none. Needs level 2. */
  excludedPaths: z.optional(z.array(z.string())),
  /** The digests of the blobs with the earlier blocks. */
  chain: z.array(z.string().check(z.regex(/^[0-9a-f]{64}$/))),
  /** The blocks after these, with their signatures. The last one has sealed the state. */
  blocks: NOTES,
  /** The CIDs of the files that could not be read, and those of `paths` that were no folders. */
  missing: z.array(z.string()),
  /** Settings that blocks don't seal. With them, a rebuilt cluster keeps, locks and uploads as before. */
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
  /** The feature level of the cluster. Missing for level 1. */
  level: z.optional(whole),
})

export type SnapshotFields = z.infer<typeof FIELDS>

export interface VaultSnapshot extends SnapshotFields {
  /** The name of its object in the store. */
  name: string
  /** 12 hexadecimal digits, by which people choose it. */
  id: string
  /** The history block that has sealed its state. */
  block: Block
  /** By the clock of the store. Unlike the time of the block, no member can choose it. */
  storedAtMs: number
}

/** @throws DATA_LOSS, or the error of `newerData` if only a newer program can decode it */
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
    throw newerData('the vault', level) ?? damagedObject(name, cause)
  }
}

/** @throws DATA_LOSS */
export function decodeBlocks(bytes: Buffer): string[] {
  try {
    return NOTES.parse(JSON.parse(bytes.toString()))
  } catch (cause) {
    throw damagedObject('a list of blocks', cause)
  }
}

/** The oldest first. */
export function compareSnapshots(a: VaultSnapshot, b: VaultSnapshot): number {
  return a.sequence - b.sequence || a.block.height - b.block.height || a.storedAtMs - b.storedAtMs
}

/** The short form that people see. */
export function snapshotIdOf(name: string): string {
  return hashInName(name).slice(0, 12)
}
