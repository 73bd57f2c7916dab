/**
 * Refuses a change that would reduce the redundancy of existing files, and lists those files, so
 * that a client can ask a person and repeat the call with `force`.
 */
import { type AbortOptions, DpsError, humanBytes, plural } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  clusterPins,
  copiesCount,
  type FileId,
  failuresToleratedOn,
  KeptFiles,
  type PolicyLookup,
  plainPolicy,
  type View,
} from '../../metadata/index.js'
import { filesAt } from './held-back.js'

/** Maximum number of paths in the list. */
const LISTED_MAX = 10
/** Number of affected files after which counting stops, because a person is waiting. */
const COUNTED_MAX = 10_000

/** Options of a call that may reduce the redundancy of existing files. */
export interface ReductionOptions extends AbortOptions {
  /** Proceeds even if existing files will tolerate fewer failures. */
  force?: boolean | undefined
}

/** What determines the redundancy of files. */
export interface Protection {
  policyOf: PolicyLookup
  /** Number of full-time machines and protected disks that store files. */
  nodes: number
}

/** A change of policies or members. */
interface Change {
  before: Protection
  after: Protection
  /** The beginning of the message, which continues with the number of files. */
  effect?: string
}

/** A file or pin, with the name of its policy. */
interface StoredFile {
  path: string
  fileId: FileId
  sizeBytes: number
  wanted: string
}

/**
 * Checks a change to the whole drive.
 *
 * @param policies the policies that may be affected. No file is read unless one of them is weakened
 * @throws FAILED_PRECONDITION with the reason REDUCES_REDUNDANCY if a file, a pin or an earlier
 *   version would tolerate fewer failures
 */
export async function checkDriveRedundancy(
  view: View,
  { policies, ...change }: Change & { policies: readonly string[] },
  options: ReductionOptions,
): Promise<void> {
  if (policies.every((name) => reductionOf(plainPolicy(name), change) === undefined)) return
  await checkRedundancy(currentFiles(view, options), change, options)
  await checkRedundancy(earlierVersions(view, options), change, options)
}

/**
 * Like {@link checkDriveRedundancy}, for a change that gives up the copies on some members without
 * replacing them first. It leaves files that would become unreadable to the check of a removal.
 *
 * @param members.counted the peer ids of all members whose copies are usable
 */
export async function checkDroppedCopies(
  view: View,
  { counted, dropped }: { counted: readonly string[]; dropped: readonly string[] },
  options: ReductionOptions,
): Promise<void> {
  const remaining = counted.filter((peerId) => !dropped.includes(peerId))
  const reductionOfFile = ({ fileId }: StoredFile) => {
    const failuresOn = (peerIds: readonly string[]) =>
      copiesCount(view, fileId, (peerId) => peerIds.includes(peerId)) - 1
    const [from, to] = [failuresOn(counted), failuresOn(remaining)]
    return to >= 0 && to < from ? { from, to } : undefined
  }
  await checkFiles(currentFiles(view, options), reductionOfFile, options)
  await checkFiles(earlierVersions(view, options), reductionOfFile, options)
}

async function* currentFiles(view: View, options: AbortOptions): AsyncGenerator<StoredFile> {
  yield* filesAt(view, '/', options)
  for await (const { fileId, sizeBytes, policy } of clusterPins(view, options))
    yield { path: formatCid(cidOfBytes(fileId)), fileId, sizeBytes, wanted: policy }
}

async function* earlierVersions(view: View, options: AbortOptions): AsyncGenerator<StoredFile> {
  for await (const page of (await KeptFiles.read(view, options)).all()) {
    for (const { kind, path, fileId, sizeBytes, entry } of page)
      if (kind !== 'file')
        yield { path: `${path} (earlier version)`, fileId, sizeBytes, wanted: entry.policy }
  }
}

/** Like {@link checkDriveRedundancy}, for the given files. */
export function checkRedundancy(
  files: AsyncIterable<StoredFile> | Iterable<StoredFile>,
  change: Change,
  options: ReductionOptions,
): Promise<void> {
  const known = new Map<string, Reduction | undefined>()
  const reductionOfFile = ({ wanted }: StoredFile) => {
    if (!known.has(wanted)) known.set(wanted, reductionOf(wanted, change))
    return known.get(wanted)
  }
  return checkFiles(files, reductionOfFile, options, change.effect)
}

async function checkFiles(
  files: AsyncIterable<StoredFile> | Iterable<StoredFile>,
  reductionOfFile: (file: StoredFile) => Reduction | undefined,
  { force }: ReductionOptions,
  effect = 'this removes copies of',
): Promise<void> {
  if (force) return
  const paths: string[] = []
  let [count, bytes] = [0, 0]
  let worst: Reduction | undefined
  let isMixed = false
  for await (const file of files) {
    const reduction = reductionOfFile(file)
    if (reduction === undefined) continue
    isMixed ||= worst !== undefined && reduction.to !== worst.to
    if (worst === undefined || reduction.to < worst.to) worst = reduction
    if (paths.length < LISTED_MAX) paths.push(file.path)
    bytes += file.sizeBytes
    if (++count === COUNTED_MAX) break
  }
  if (worst === undefined) return
  const atLeast = count === COUNTED_MAX ? 'at least ' : ''
  const result =
    worst.to === 0
      ? 'would have no redundancy'
      : `would survive the loss of only ${plural(worst.to, 'machine or disk', 'machines or disks')} instead of ${worst.from}`
  const which = isMixed ? 'some of which' : 'which'
  const more = count > paths.length ? ` and ${atLeast}${count - paths.length} more` : ''
  throw new DpsError(
    'FAILED_PRECONDITION',
    `${effect} ${atLeast}${plural(count, 'file')} (${humanBytes(bytes)}), ${which} ${result}: ${paths.join(', ')}${more}`,
    { reason: 'REDUCES_REDUNDANCY', hint: 'to continue anyway, repeat the call with `force`' },
  )
}

/** The numbers of failures that a file tolerates before and after a change. */
interface Reduction {
  from: number
  to: number
}

/** Returns how a change weakens the files with a policy, or undefined if it doesn't. */
export function reductionOf(name: string, { before, after }: Change): Reduction | undefined {
  const from = failuresToleratedOn(before.nodes, before.policyOf(name))
  const to = failuresToleratedOn(after.nodes, after.policyOf(name))
  return to < from ? { from, to } : undefined
}
