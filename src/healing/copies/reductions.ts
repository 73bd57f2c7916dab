/**
 * Refuses a change that would reduce the redundancy of existing files, and lists those files, so
 * that a client can ask a person and repeat the call with `force`.
 */
import { type AbortOptions, DpsError, humanBytes, plural } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  clusterPins,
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

/** A file or pin, with the name of its policy. */
interface StoredFile {
  path: string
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
  { policies, ...change }: { policies: readonly string[]; before: Protection; after: Protection },
  options: ReductionOptions,
): Promise<void> {
  if (policies.every((name) => reductionOf(plainPolicy(name), change) === undefined)) return
  async function* current() {
    yield* filesAt(view, '/', options)
    for await (const { fileId, sizeBytes, policy } of clusterPins(view, options))
      yield { path: formatCid(cidOfBytes(fileId)), sizeBytes, wanted: policy }
  }
  async function* earlier() {
    for await (const page of (await KeptFiles.read(view, options)).all()) {
      for (const { kind, path, sizeBytes, entry } of page)
        if (kind !== 'file')
          yield { path: `${path} (earlier version)`, sizeBytes, wanted: entry.policy }
    }
  }
  await checkRedundancy(current(), change, options)
  await checkRedundancy(earlier(), change, options)
}

/** Like {@link checkDriveRedundancy}, for the given files. */
export async function checkRedundancy(
  files: AsyncIterable<StoredFile>,
  change: { before: Protection; after: Protection },
  { force }: ReductionOptions,
): Promise<void> {
  if (force) return
  const paths: string[] = []
  let [count, bytes] = [0, 0]
  let worst: Reduction | undefined
  const known = new Map<string, Reduction | undefined>()
  for await (const { path, sizeBytes, wanted } of files) {
    if (!known.has(wanted)) known.set(wanted, reductionOf(wanted, change))
    const reduction = known.get(wanted)
    if (reduction === undefined) continue
    if (worst === undefined || reduction.to < worst.to) worst = reduction
    if (paths.length < LISTED_MAX) paths.push(path)
    bytes += sizeBytes
    if (++count === COUNTED_MAX) break
  }
  if (worst === undefined) return
  const atLeast = count === COUNTED_MAX ? 'at least ' : ''
  const isMixed = [...known.values()].some((each) => each && each.to !== worst.to)
  const result =
    worst.to === 0
      ? 'would have no redundancy'
      : `would survive the loss of only ${plural(worst.to, 'machine or disk', 'machines or disks')} instead of ${worst.from}`
  const which = isMixed ? 'some of which' : 'which'
  const more = count > paths.length ? ` and ${atLeast}${count - paths.length} more` : ''
  throw new DpsError(
    'FAILED_PRECONDITION',
    `this removes copies of ${atLeast}${plural(count, 'file')} (${humanBytes(bytes)}), ${which} ${result}: ${paths.join(', ')}${more}`,
    { reason: 'REDUCES_REDUNDANCY', hint: 'to continue anyway, repeat the call with `force`' },
  )
}

/** The numbers of failures that a file tolerates before and after a change. */
interface Reduction {
  from: number
  to: number
}

/** Returns how a change weakens the files with a policy, or undefined if it doesn't. */
export function reductionOf(
  name: string,
  { before, after }: { before: Protection; after: Protection },
): Reduction | undefined {
  const from = failuresToleratedOn(before.nodes, before.policyOf(name))
  const to = failuresToleratedOn(after.nodes, after.policyOf(name))
  return to < from ? { from, to } : undefined
}
