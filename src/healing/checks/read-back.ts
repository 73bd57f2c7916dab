/**
 * Proves that files would survive the loss of a disk, before `put --move` deletes their originals.
 *
 * The cluster's state only names the holders of a file. So each holder reads all of its copy or slice, verifies the
 * hashes, and says which physical drives it uses. Two members on one drive count as one copy.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes, digestOf, eachOnce, formatCid, treeBlocks } from '../../content/index.js'
import { extentWith, type Getter, hasBytes, storedAs } from '../../metadata/index.js'
import type { ChunkStore, DriveLocation } from '../../store/index.js'
import { READ_BACK_MAX, type ReadBackReport } from './codec.js'
import { readChunk } from './read-chunk.js'

/** Asks a member to read contents. Resolves to undefined if it doesn't answer, or is too old for that. */
export type AskHolder = (
  peerId: string,
  cids: readonly CID[],
) => Promise<ReadBackReport | undefined>

export interface ProofRules {
  /** True if it is enough that a file can be read now. */
  allowsOneDisk: boolean
  /** Where a vault has a verified copy of all the files. It counts as a second copy, but never as the only one. */
  otherCopy?: DriveLocation | undefined
}

/** Stands for {@link ProofRules.otherCopy} among the peer ids. */
const VAULT = ''

/** A whole copy of a part of a file, or one slice of its erasure code. */
interface Copy {
  peerId: string
  cid: CID
  slice: number | undefined
}

/** A file, or one segment of it. It can be read from one whole copy, or from `needed` different slices. */
interface Part {
  copies: Copy[]
  needed: number
}

/**
 * Returns for each file whether its holders have just read enough of it to survive the loss of any one drive. Nothing
 * is read for a file whose copies could not suffice. Cold and unknown files are never proven.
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

/** Whether every block of a content can be read from this store and matches its hash. Corrupt chunks are quarantined. */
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
 * Returns the members that would fail together, for the loss of each drive. A member that doesn't know
 * its drives is assumed to use every drive of its machine.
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

/** Returns the distinct contents of each holder. Files that share an extent also share its slices. */
function byHolder(parts: readonly Part[]): Map<string, Map<string, CID>> {
  const held = new Map<string, Map<string, CID>>()
  for (const { peerId, cid } of parts.flatMap(({ copies }) => copies))
    held.set(peerId, (held.get(peerId) ?? new Map()).set(formatCid(cid), cid))
  return held
}

function keyOf({ peerId, cid }: Pick<Copy, 'peerId' | 'cid'>): string {
  return `${peerId} ${formatCid(cid)}`
}
