/**
 * Stores readable files again, away from data that is lost. Each file is swapped with
 * `rewriteContent`, which leaves the rest of its old extent or segment where it is.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, forEachConcurrently, readAhead, runs } from '../base/index.js'
import { cidOfBytes, eachOnce, treeBlocks } from '../content/index.js'
import {
  coldVaultOf,
  contentOf,
  EXTENT_BYTES,
  type ExtentNumber,
  type FileId,
  segmentsOf,
  storagePolicies,
  type View,
} from '../metadata/index.js'
import { loadedRuns } from './blocks.js'
import { copiesOfContent, rewriteContent } from './rewrite-content.js'
import { copiesOfRewrite } from './rewrite-plan.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'
import type { Write, Writes } from './write.js'

type Starter = Pick<Writes, 'begin' | 'nodes' | 'copiesOnline'>

/** Maximum size, in bytes, of the files in one write, so that a nearly full drive can save some. */
const WRITE_BYTES_MAX = EXTENT_BYTES / 8
const COMMANDS_AT_ONCE = 32
/** Total size of the files that are loaded concurrently, because each may wait for another node. */
const AHEAD_BYTES = 4 * 1024 * 1024
const FILES_AT_ONCE = 32

interface StoredFile {
  cid: CID
  sizeBytes: number
}

/**
 * Moves objects out of an extent, as full copies that the rewriter erasure-codes later. Objects for
 * which too few nodes are online or have space are skipped.
 *
 * @returns the number of objects that were moved
 * @throws the last error of reading or writing an object, after all others have been tried
 */
export async function moveContents(
  writes: Starter,
  view: View,
  extent: ExtentNumber,
  cids: readonly CID[],
  { signal = new AbortController().signal }: AbortOptions = {},
): Promise<number> {
  const byPolicies = new Map<string, (StoredFile & { policies: string[] })[]>()
  for (const cid of cids) {
    const content = contentOf(view, cid.bytes)
    if (content?.extent !== extent) continue
    const policies = storagePolicies(content)
    const files = byPolicies.get(policies.join('\0')) ?? []
    files.push({ cid, sizeBytes: content.sizeBytes, policies })
    byPolicies.set(policies.join('\0'), files)
  }
  let moved = 0
  const errors: unknown[] = []
  for (const files of byPolicies.values()) {
    const { policies } = files[0]!
    const { code, ...all } = copiesOfRewrite(view, policies, copiesToKeep(writes))
    const wanted = { ...all, copies: Math.min(all.copies, code ? code.parity + 1 : all.copies) }
    for await (const run of runs(files, WRITE_BYTES_MAX)) {
      const sizeBytes = run.reduce((sum, file) => sum + file.sizeBytes, 0)
      if (!fits(writes, wanted, sizeBytes)) continue
      const write = await writes.begin({ wanted, caller: undefined, signal })
      try {
        const { stored, written } = await storeReadable(write, run, errors, signal)
        await forEachConcurrently(COMMANDS_AT_ONCE, stored, async ({ bytes: fileId }) => {
          // The file may have been uploaded again in the meantime.
          if (contentOf(view, fileId)?.extent !== extent) return
          const swap = { transactionId: write.id, fileId, policies, written }
          if ((await write.execute({ type: 'rewriteContent', ...swap })).isChanged) moved++
        })
      } finally {
        write.close()
      }
    }
  }
  if (errors.length > 0) throw errors.at(-1)
  return moved
}

/** Sends objects to new holders. One that turns out to be unreadable only adds to `errors`. */
async function storeReadable(
  write: Write,
  files: readonly StoredFile[],
  errors: unknown[],
  signal: AbortSignal,
) {
  const writer = write.beginExtent({ isCoded: false })
  const stored: CID[] = []
  const runsOf = (cid: CID) => {
    const load = write.loader(cid)
    async function* blocks() {
      for await (const block of treeBlocks(cid, load, { signal, skip: eachOnce() }))
        yield { ...block, load }
    }
    return loadedRuns(blocks())
  }
  // Starts loading a file. A large one uses up the whole window, and stops after its first run.
  const begin = async ({ cid }: StoredFile) => {
    const rest = runsOf(cid)
    const first = rest.next()
    await first.catch(() => {})
    return { cid, first, rest }
  }
  const weightOf = ({ sizeBytes }: StoredFile) => Math.max(sizeBytes, AHEAD_BYTES / FILES_AT_ONCE)
  for await (const { cid, first, rest } of readAhead(files, begin, AHEAD_BYTES, weightOf)) {
    try {
      for (let run = await first; !run.done; run = await rest.next()) await writer.add(run.value)
      stored.push(cid)
    } catch (error) {
      // If the write has failed rather than the read, `end` throws too.
      signal.throwIfAborted()
      errors.push(error)
    }
  }
  const { written, copies, problem } = await writer.end(stored)
  checkCopies(copies, write.wanted, problem)
  return { stored, written }
}

/**
 * Rewrites a segmented file so that it uses neither the lost segments nor any that have too few
 * copies. Does nothing if too few nodes are online or have space.
 *
 * @throws the errors of {@link rewriteContent}
 */
export async function moveOffSegments(
  writes: Starter,
  view: View,
  fileId: FileId,
  isLost: (segment: FileId) => boolean,
  { signal = new AbortController().signal }: AbortOptions = {},
): Promise<void> {
  const [cid, content] = [cidOfBytes(fileId), contentOf(view, fileId)]
  if (content === undefined) return
  const wanted = copiesOfContent(view, cid, content, copiesToKeep(writes))
  const without = ({ fileId }: { fileId: FileId }) =>
    isLost(fileId) ||
    (coldVaultOf(view, fileId) === undefined &&
      writes.copiesOnline(view, cidOfBytes(fileId)) < wanted.copiesMin)
  const dropped = segmentsOf(view, fileId)?.filter(without) ?? []
  const sizeBytes = dropped.reduce((sum, each) => sum + each.sizeBytes, 0)
  if (!fits(writes, wanted, sizeBytes)) return
  const write = await writes.begin({ wanted, caller: undefined, signal })
  try {
    await rewriteContent(write, cid, content, { sources: [cid], without })
  } finally {
    write.close()
  }
}

/**
 * Returns the number of copies for which a file may leave its old holders. One of those may still
 * return, so a single copy is enough only if there is no other node.
 */
function copiesToKeep(writes: Starter): number {
  return Math.min(2, writes.nodes().filter(({ isCounted }) => isCounted).length)
}

function fits(writes: Starter, { copiesMin }: WantedCopies, sizeBytes: number): boolean {
  const able = writes
    .nodes()
    .filter(({ isCounted, isOnline, freeBytes }) => isCounted && isOnline && freeBytes > sizeBytes)
  return able.length >= copiesMin
}
