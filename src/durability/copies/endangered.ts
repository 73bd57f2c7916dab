/** Finds the files that can't be read, and those that the next failure would make unreadable. */
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  clusterPins,
  copiesCount,
  type FileId,
  holdersOf,
  marginOfPolicy,
  namesOfPath,
  type PolicyLookup,
  pathOfNames,
  policiesOf,
  policyOfEntry,
  ROOT_DIRECTORY,
  statEntry,
  storedAs,
  type View,
  walkEntries,
} from '../../metadata/index.js'
import { type CopyMember, countedMembers } from './members.js'

export interface EndangeredFile {
  /** Empty for a pin of the cluster. */
  path: string
  cid: string
  sizeBytes: number
  /** The version of the entry, with which exactly this file can be removed. 0 for a pin. */
  version: number
  /**
   * `lost`: the members together don't have all of it. `unavailable`: it can be read again when members return.
   * `at-risk`: it can be read, but unlike its policy demands, the failure of one more node may end that.
   */
  state: 'lost' | 'unavailable' | 'at-risk'
  /** Peer ids of the members that have bytes of it and don't answer. */
  away: string[]
}

export interface EndangeredInput {
  view: View
  members: ReadonlyMap<string, CopyMember>
  /** Contents that their last holder has reported as lost, although the state says that it has them. */
  lost: readonly FileId[]
}

/**
 * Lists the files at or below a path, in pages. `/` includes the pins of the cluster. Reads every entry there.
 *
 * @throws NOT_FOUND if the path doesn't exist; INVALID_ARGUMENT unless it begins with a slash
 */
export async function* endangeredFiles(
  input: EndangeredInput,
  path: string,
  options: AbortOptions = {},
): AsyncGenerator<EndangeredFile[]> {
  const { view } = input
  const judge = judgeOf(input, policiesOf(view))
  const names = namesOfPath(path)
  const top = statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  const pages =
    top.directoryId === undefined
      ? [{ folder: [], entries: [top] }]
      : walkEntries(view, top.directoryId, options)
  const above = top.directoryId === undefined ? names.slice(0, -1) : names
  for await (const { folder, entries } of pages) {
    const files = entries.flatMap((entry) => {
      const { name, fileId, sizeBytes, version } = entry
      const found = fileId && judge(fileId, policyOfEntry(view, entry))
      if (found === undefined) return []
      return { ...found, path: pathOfNames([...above, ...folder, name]), sizeBytes, version }
    })
    if (files.length > 0) yield files
  }
  if (names.length > 0) return
  for await (const { fileId, policy, sizeBytes } of clusterPins(view, options)) {
    const found = judge(fileId, policy)
    if (found !== undefined) yield [{ ...found, path: '', sizeBytes, version: 0 }]
  }
}

function judgeOf({ view, members, lost }: EndangeredInput, policyOf: PolicyLookup) {
  const keyOf = (fileId: FileId) => Buffer.from(fileId).toString('latin1')
  const reported = new Set(lost.map(keyOf))
  const counted = countedMembers(members)
  const answers = (peerId: string) => members.get(peerId)?.answers === true
  const stateOf = (fileId: FileId, policy: string): EndangeredFile['state'] | undefined => {
    if (storedAs(view, fileId).some((part) => reported.has(keyOf(part)))) return 'lost'
    const copies = copiesCount(view, fileId, (peerId) => answers(peerId) && counted.has(peerId))
    if (copies > 1) return undefined
    if (copiesCount(view, fileId, (peerId) => members.has(peerId)) === 0) return 'lost'
    if (copiesCount(view, fileId, answers) === 0) return 'unavailable'
    return counted.size > 1 && marginOfPolicy(policyOf(policy)) > 0 ? 'at-risk' : undefined
  }
  return (fileId: FileId, policy: string) => {
    const state = stateOf(fileId, policy)
    if (state === undefined) return undefined
    const away = holdersOf(view, fileId).filter((peerId) => members.has(peerId) && !answers(peerId))
    return { cid: formatCid(cidOfBytes(fileId)), state, away }
  }
}
