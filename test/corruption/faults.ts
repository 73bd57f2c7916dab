/**
 * Classifies the files of a data directory, injects faults into them, and works out which contents
 * a fault destroys.
 */
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import { base58btc } from 'multiformats/bases/base58'
import { between, CHUNK_BYTES, KIB } from '../support/data.js'
import { bytesOf, type Content, filesIn, type Template } from './template.js'

export const FAULT_TYPES = ['flip', 'zero', 'truncate', 'delete'] as const
export type FaultType = (typeof FAULT_TYPES)[number]

export interface Fault {
  type: FaultType
  /** Relative to the data directory. */
  path: string
  /** The bytes that are destroyed. `to` is exclusive. */
  from: number
  to: number
  /** The bit that `flip` inverts. */
  bit: number
}

export interface DataFile {
  path: string
  sizeBytes: number
}

const SECTOR_BYTES = 4 * KIB
const LOG_BLOCK_BYTES = 32 * KIB

/** Replaces the ids and numbers in a path with `N`, for example `raft/state-N/N.ldb`. */
export function kindOf(path: string): string {
  return path.replace(/(?<=^vaults\/)[^/]+|\b[\da-f]{8}[\da-f-]{8,}\b|\d+(-\d+)*/g, 'N')
}

/** Returns the files in the data directory of a template's node, by kind. */
export function kindsIn({ folder }: Template, node: number): Map<string, DataFile[]> {
  const dataDir = join(folder, `n${node}`)
  const kinds = new Map<string, DataFile[]>()
  for (const path of filesIn(dataDir)) {
    const file = { path, sizeBytes: fs.statSync(join(dataDir, path)).size }
    kinds.set(kindOf(path), [...(kinds.get(kindOf(path)) ?? []), file])
  }
  return kinds
}

/**
 * Chooses one of the files and a position in it. Returns undefined if all are empty and the fault
 * needs bytes.
 */
export function drawFault(
  type: FaultType,
  files: readonly DataFile[],
  random: () => number,
): Fault | undefined {
  const candidates = files.filter(({ sizeBytes }) => sizeBytes > 0 || type === 'delete')
  if (candidates.length === 0) return undefined
  const { path, sizeBytes } = candidates[between(random, 0, candidates.length - 1)]!
  const at = between(random, 0, Math.max(0, sizeBytes - 1))
  const sector = at - (at % SECTOR_BYTES)
  const ranges: Record<FaultType, [number, number]> = {
    flip: [at, at + 1],
    zero: [sector, Math.min(sizeBytes, sector + SECTOR_BYTES)],
    // File systems often leave an empty file, which a uniform choice would hardly ever give.
    truncate: [random() < 0.25 ? 0 : at, sizeBytes],
    delete: [0, sizeBytes],
  }
  const [from, to] = ranges[type]
  return { type, path, from, to, bit: between(random, 0, 7) }
}

export function describeFault({ type, path, from, to, bit }: Fault): string {
  const where = { flip: ` bit ${bit} at ${from}`, zero: ` ${from}-${to}`, truncate: ` to ${from}` }
  return `${path}${type === 'delete' ? '' : where[type]}`
}

/** Changes the file in place, as a disk would, so that its hard links change too. */
export function inject({ type, path, from, to, bit }: Fault, dataDir: string): void {
  const target = join(dataDir, path)
  if (type === 'delete') fs.rmSync(target)
  else if (type === 'truncate') fs.truncateSync(target, from)
  else {
    const file = fs.openSync(target, 'r+')
    const bytes = Buffer.alloc(to - from)
    if (type === 'flip') {
      fs.readSync(file, bytes, 0, 1, from)
      bytes[0]! ^= 1 << bit
    }
    fs.writeSync(file, bytes, 0, bytes.length, from)
    fs.closeSync(file)
  }
}

/**
 * Returns the contents that have a chunk or a manifest in the destroyed range. Call it before
 * {@link inject}.
 */
export function destroyedBy(fault: Fault, dataDir: string, contents: Content[]): Set<Content> {
  if (!/(^|\/)chunks\//.test(fault.path)) return new Set()
  let { from, to } = fault
  if (fault.path.endsWith('.log')) {
    from -= from % LOG_BLOCK_BYTES
    to = Math.ceil(to / LOG_BLOCK_BYTES) * LOG_BLOCK_BYTES
  }
  const hit = recordsIn(join(dataDir, fault.path), contents).filter(
    (record) => record.from < to && from < record.to,
  )
  return new Set(hit.map(({ content }) => content))
}

/**
 * Throws unless {@link recordsIn} finds every chunk and manifest, because the oracle would
 * otherwise be too strict.
 */
export function requireAllRecords(dataDir: string, contents: readonly Content[]): void {
  const found = filesIn(dataDir)
    .filter((path) => /chunks\/.*\.(ldb|log)$/.test(path))
    .flatMap((path) => recordsIn(join(dataDir, path), contents))
  for (const content of contents) {
    if (found.filter((record) => record.content === content).length < digestsOf(content).length)
      throw new Error(`the harness can't find all records of ${content.path} in the volumes`)
  }
}

/** The sha2-256 digests of the manifest and the chunks of a file. */
export function digestsOf(content: Content): Buffer[] {
  const bytes = bytesOf(content)
  const digests: Buffer[] = [Buffer.from(base58btc.decode(content.cid).subarray(4))]
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
    digests.push(sha256(bytes.subarray(at, at + CHUNK_BYTES)))
  return digests
}

const sha256 = (bytes: Buffer) => createHash('sha256').update(bytes).digest()

/**
 * In a key, the sequence and 8 bytes of the header precede the digest. LevelDB's own lengths
 * precede the key.
 */
const BEFORE_DIGEST_BYTES = 8 + 8 + 6
/** The digest and the two CRCs that end the key. */
const FROM_DIGEST_BYTES = 40

/**
 * Finds the records of these contents in a table or log of a volume, each from its key to the end
 * of its value. It searches for their digests, and uses none of the readers in `src/`, because
 * those are under test.
 */
export function recordsIn(
  path: string,
  contents: readonly Content[],
): { content: Content; from: number; to: number }[] {
  const file = fs.readFileSync(path)
  const { bytes, offsetOf } = path.endsWith('.log')
    ? withoutFraming(file)
    : { bytes: file, offsetOf: (at: number) => at }
  const records = []
  for (const content of contents) {
    for (const digest of digestsOf(content)) {
      for (let at = bytes.indexOf(digest, 4); at >= 0; at = bytes.indexOf(digest, at + 1)) {
        const length = bytes.readUInt32BE(at - 4)
        // The value follows a varint of up to 3 bytes in a log, and a tag of 8 bytes in a table. A
        // digest that is only mentioned in a manifest is not followed by its bytes.
        const start = [1, 2, 3, 8]
          .map((gap) => at + FROM_DIGEST_BYTES + gap)
          .filter((each) => each + length <= bytes.length)
          .find((each) => sha256(bytes.subarray(each, each + length)).equals(digest))
        if (start === undefined) continue
        const from = offsetOf(Math.max(0, at - BEFORE_DIGEST_BYTES))
        records.push({ content, from, to: offsetOf(start + length - 1) + 1 })
      }
    }
  }
  return records
}

/**
 * Joins the fragments of a LevelDB log, each of which has a header of 7 bytes (google/leveldb,
 * doc/log_format.md).
 */
function withoutFraming(file: Buffer): { bytes: Buffer; offsetOf(at: number): number } {
  const fragments: { bytes: Buffer; inFile: number; joined: number }[] = []
  for (let at = 0, joined = 0; at + 7 <= file.length; ) {
    const leftInBlock = LOG_BLOCK_BYTES - (at % LOG_BLOCK_BYTES)
    if (leftInBlock < 7) {
      at += leftInBlock
      continue
    }
    const bytes = file.subarray(at + 7, at + 7 + file.readUInt16LE(at + 4))
    fragments.push({ bytes, inFile: at + 7, joined })
    at += 7 + bytes.length
    joined += bytes.length
  }
  return {
    bytes: Buffer.concat(fragments.map(({ bytes }) => bytes)),
    offsetOf(at) {
      const { inFile, joined } = fragments.findLast((each) => each.joined <= at)!
      return inFile + at - joined
    },
  }
}
