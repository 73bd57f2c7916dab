/**
 * Proves that files would survive the loss of a disk, before `put --move` deletes their originals.
 *
 * The cluster state only records which members should hold a file. Each holder therefore reads its
 * entire copy or slice, verifies the hashes, and reports which physical drives it uses. Two members
 * that share a drive count as one copy.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes, digestOf, eachOnce, formatCid, treeBlocks } from '../../content/index.js'
import { extentWith, type Getter, hasBytes, storedAs } from '../../metadata/index.js'
import type { ChunkStore, DriveLocation } from '../../store/index.js'
import { READ_BACK_MAX, type ReadBackReport } from './codec.js'
import { readChunk } from './read-chunk.js'

/**
 * Asks a member to read back and verify the given objects. Resolves to undefined if the member does
 * not respond, or runs a version that does not support the request.
 */
export type AskHolder = (
  peerId: string,
  cids: readonly CID[],
) => Promise<ReadBackReport | undefined>

export interface ProofRules {
  /** If true, a file only has to be readable now, and need not survive the loss of a disk. */
  allowsOneDisk: boolean
  /**
   * Location of a vault that has a verified copy of all the files. The vault counts as a second
   * copy, but never as the only one.
   */
  otherCopy?: DriveLocation | undefined
}

/** Placeholder peer id that represents {@link ProofRules.otherCopy}. */
const VAULT = ''

/** One holder's share of a {@link Part}: either a full copy or one erasure-coded slice. */
interface Copy {
  peerId: string
  cid: CID
  slice: number | undefined
}

/**
 * A file or one of its segments. It is readable from one full copy or from `needed` distinct
 * slices.
 */
interface Part {
  copies: Copy[]
  needed: number
}

/**
 * Has the holders of each file read back their copies, and returns whether the verified copies
 * would survive the loss of any single physical drive. A file is not read at all if its copies
 * would be insufficient even when intact. The result is always false for cold and unknown files.
 */
export async function proveCopies(
  view: Getter,
  files: readonly CID[],
  { ask, allowsOneDisk, otherCopy }: ProofRules & { ask: AskHolder },
): Promise<boolean[]> {
  const partsOfFiles = files.map((file) => partsOf(view, file))
  const locations = new Map<string, DriveLocation>()
  await Promise.all(
    [...byHolder(partsOfFiles.flat()).keys()].map(async (peerId) => {
      const report = await ask(peerId, [])
      if (report !== undefined) locations.set(peerId, report.location)
    }),
  )
  if (otherCopy !== undefined) locations.set(VAULT, otherCopy)
  const losses = (allowsOneDisk ? [] : driveFailures(locations)).filter(
    (failed) => otherCopy === undefined || failed.has(VAULT),
  )
  const failures = [new Set<string>(), ...losses]
  const survives = (parts: readonly Part[], isIntact: (copy: Copy) => boolean) =>
    failures.every((failed) =>
      parts.every((part) => isReadable(part, (copy) => isIntact(copy) && !failed.has(copy.peerId))),
    )

  const promising = partsOfFiles.filter((parts) =>
    survives(parts, ({ peerId }) => locations.has(peerId)),
  )
  const intact = new Set<string>()
  await Promise.all(
    [...byHolder(promising.flat())].map(async ([peerId, cids]) => {
      if (!locations.has(peerId)) return
      for await (const some of batches(cids.values(), READ_BACK_MAX)) {
        const report = await ask(peerId, some)
        for (const [at, cid] of some.entries())
          if (report?.areIntact[at]) intact.add(keyOf({ peerId, cid }))
      }
    }),
  )
  return partsOfFiles.map((parts) => survives(parts, (copy) => intact.has(keyOf(copy))))
}

/**
 * Checks whether every block under `root` can be read from this store and matches its hash. Corrupt
 * chunks are quarantined.
 */
export async function isStoredIntact(
  store: Pick<ChunkStore, 'get' | 'quarantine'>,
  root: CID,
  options: AbortOptions,
): Promise<boolean> {
  const read = async (digest: Uint8Array) => {
    const bytes = await readChunk(store, digest, options)
    if (bytes instanceof Uint8Array) return bytes
    throw new DpsError('DATA_LOSS', `a block of ${formatCid(root)} is missing or corrupt`)
  }
  try {
    const blocks = treeBlocks(root, (cid) => read(digestOf(cid)), { ...options, skip: eachOnce() })
    for await (const { kind, digest } of blocks) if (kind === 'chunk') await read(digest)
    return true
  } catch (error) {
    if (toDpsError(error).code !== 'DATA_LOSS') throw error
    return false
  }
}

function partsOf(view: Getter, file: CID): Part[] {
  return storedAs(view, file.bytes).map((fileId) => {
    const { holders = [], coding } = extentWith(view, fileId) ?? {}
    const copies = holders.flatMap((holder) => {
      const { peerId, slice } = holder
      const held = slice === undefined ? fileId : coding!.slices[slice]!
      return hasBytes(holder, held) ? { peerId, slice, cid: cidOfBytes(held) } : []
    })
    return { copies, needed: coding?.needed ?? 1 }
  })
}

function isReadable({ copies, needed }: Part, isUsable: (copy: Copy) => boolean): boolean {
  const slices = new Set(copies.filter(isUsable).map(({ slice }) => slice))
  return slices.has(undefined) || slices.size >= needed
}

/**
 * Returns, for each physical drive, the set of members that would fail if that drive were lost. A
 * member that cannot identify its drives is assumed to use every drive in its machine.
 */
function driveFailures(locations: ReadonlyMap<string, DriveLocation>): Set<string>[] {
  const failures: Set<string>[] = []
  for (const { machine, drives } of locations.values()) {
    for (const lost of drives.length > 0 ? drives : ['']) {
      const failing = [...locations].filter(
        ([, other]) =>
          other.machine === machine && (other.drives.length === 0 || other.drives.includes(lost)),
      )
      failures.push(new Set(failing.map(([peerId]) => peerId)))
    }
  }
  return failures
}

/**
 * Groups the distinct objects to read by holder. Deduplication is needed because files in the same
 * extent share its slices.
 */
function byHolder(parts: readonly Part[]): Map<string, Map<string, CID>> {
  const held = new Map<string, Map<string, CID>>()
  for (const { peerId, cid } of parts.flatMap(({ copies }) => copies))
    held.set(peerId, (held.get(peerId) ?? new Map()).set(formatCid(cid), cid))
  return held
}

function keyOf({ peerId, cid }: Pick<Copy, 'peerId' | 'cid'>): string {
  return `${peerId} ${formatCid(cid)}`
}
