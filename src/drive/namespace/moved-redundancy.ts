/**
 * Keeps the redundancy of entries that are moved to a folder with a weaker policy. A mount, WebDAV
 * and sync can't ask a person, so no move removes copies.
 */
import { isDeepStrictEqual } from 'node:util'
import { DpsError } from '../../base/index.js'
import {
  DEFAULT_POLICY,
  describingName,
  failuresToleratedOn,
  folderPolicy,
  inheritsPolicy,
  type MetadataClient,
  type Place,
  policiesOf,
  policyOfNew,
  statEntry,
  usageOf,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { Writes } from '../../write/index.js'

interface Move {
  from: Place
  to: Place
  /** Whether the entry goes into `to` if that is a folder. */
  into: boolean
}

/**
 * Runs `rename`. If the entry would inherit a policy that tolerates fewer failures, it first gets
 * its present redundancy as its own policy.
 */
export async function keepingRedundancy<T>(
  {
    metadata,
    writes,
  }: { metadata: Pick<MetadataClient, 'execute' | 'read'>; writes: Pick<Writes, 'nodes'> },
  move: Move,
  call: CallOptions,
  rename: () => Promise<T>,
): Promise<T> {
  const nodes = writes.nodes().filter(({ isCounted }) => isCounted).length
  const staysInFolder = !move.into && isDeepStrictEqual(parentOf(move.from), parentOf(move.to))
  if (nodes < 2 || staysInFolder) return rename()
  const policy = policyToKeep(await metadata.read(call), move, nodes)
  if (policy === undefined) return rename()
  const apply = { type: 'applyPolicy', place: move.from } as const
  await metadata.execute({ ...apply, policy }, call)
  try {
    return await rename()
  } catch (error) {
    // If this fails too, the entry merely keeps a policy that equals the one it would inherit.
    await metadata.execute({ ...apply, policy: DEFAULT_POLICY }, call).catch(() => {})
    throw error
  }
}

function policyToKeep(view: View, { from, to, into }: Move, nodes: number): string | undefined {
  try {
    const entry = statEntry(view, from)
    const { directoryId } = entry
    const inheritsAny =
      directoryId === undefined
        ? entry.kind === 'file' && inheritsPolicy(entry)
        : folderPolicy(view, directoryId).from !== directoryId &&
          usageOf(view, directoryId).files.bytes > 0
    if (!inheritsAny) return undefined
    const name = policyOfNew(view, from)
    const before = policiesOf(view)(name)
    const inside = into ? { ...to, names: [...to.names, ...from.names.slice(-1)] } : to
    const after = policiesOf(view)(policyOfNew(view, inside))
    if (failuresToleratedOn(nodes, after) >= failuresToleratedOn(nodes, before)) return undefined
    // `default` means "inherit", and a file must not stay public outside its public folder.
    return name === DEFAULT_POLICY || before.announce ? describingName(before) : name
  } catch (error) {
    // The rename reports what is wrong with a path.
    if (error instanceof DpsError) return undefined
    throw error
  }
}

function parentOf({ directoryId, names }: Place): Place {
  return { directoryId, names: names.slice(0, -1) }
}
