/** Finds files that are unreadable, and files that one more failure would make unreadable. */

import { type AbortOptions, batches, DpsError } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  type CallerOptions,
  clusterPins,
  coldStateOf,
  coldVaultOf,
  contentOf,
  copiesCount,
  endOf,
  entriesInScope,
  extentWith,
  type FileId,
  failuresToleratedByPolicy,
  type Getter,
  holdersOf,
  isInScope,
  isSlice,
  KeptFiles,
  listVaults,
  memberTitles,
  namesOfPath,
  type PolicyLookup,
  pastAccess,
  pathOfNames,
  policiesOf,
  ROOT_DIRECTORY,
  type ScopeOptions,
  statEntry,
  storedAs,
  type View,
} from '../../metadata/index.js'
import { type CopyMember, countedMembers } from './members.js'
import { mayBeCompleted } from './plan.js'
import { explainRebuild, type UnfinishedRebuild } from './summary.js'

const LOST_PAGE = 1000

export interface EndangeredFile {
  /** Path of the file. Empty if the file is a cluster pin, which has no path. */
  path: string
  cid: string
  sizeBytes: number
  /**
   * Version of the namespace entry, which allows a conditional delete of exactly this file. 0 for a
   * pin.
   */
  version: number
  /**
   * How badly the file is affected:
   *
   * - `lost`: part of the file is not on any member.
   * - `unavailable`: the file will be readable again when members or disks come back, or after a
   *   repair or rebuild.
   * - `at-risk`: the file is readable, but one more node failure could make it unreadable, although
   *   its policy calls for redundancy.
   */
  state: 'lost' | 'unavailable' | 'at-risk'
  /** Peer ids of the members that store part of the file and are not responding. */
  away: string[]
  /**
   * Titles of the members in `away`, in the same order. The disks of a machine may share one. They
   * are followed by a vault that may still have a file that is on no member.
   */
  awayNames: string[]
  /**
   * Name of the vault that stores the file or its cold segments. A cold file is lost if no vault
   * has it, and unavailable while its vault fails to deliver it.
   */
  vault?: string
}

/**
 * The error to return for an unreadable file, and the peer ids of the unresponsive holders that a
 * reader should not wait for.
 */
export type UnreadableContent = Pick<EndangeredFile, 'away'> & { error: DpsError }

export interface EndangeredInput {
  view: View
  /**
   * View of the replicated state that shows which members are offline, even while there is no
   * leader.
   * @default view
   */
  observed?: Getter
  members: ReadonlyMap<string, CopyMember>
  /**
   * Files whose last holder has reported losing them, although the replicated state still lists
   * that copy.
   */
  lost: readonly FileId[]
  rebuild?: UnfinishedRebuild | undefined
  /**
   * Names of the members that have a damaged or missing disk. If the list is not empty, files are
   * reported as unavailable rather than lost.
   */
  withBadDisk?: readonly string[]
  /** Name of a vault that may have the files that are on no member. They are unavailable, too. */
  vault?: string | undefined
  /**
   * Checks the chunks of a file that the replicated state counts as unreadable. Without it, all files
   * of a damaged extent are listed.
   */
  isReadable?(fileId: FileId): Promise<boolean>
}

/**
 * Lists the lost, unavailable and at-risk files at or below a path, in pages. Listing `/` also
 * includes the cluster's pins. Reads every entry below the path. If a scope is given, only files
 * within it are listed.
 *
 * @throws NOT_FOUND if the path doesn't exist, INVALID_ARGUMENT if it doesn't start with a slash
 */
export async function* endangeredFiles(
  input: EndangeredInput,
  path: string,
  { scope, ...options }: AbortOptions & ScopeOptions = {},
): AsyncGenerator<EndangeredFile[]> {
  const { view } = input
  const strictly = fileJudgeOf(input, { hidesPaths: scope !== undefined })
  const judge: typeof strictly = async (fileId, policy) => {
    const found = await strictly(fileId, policy)
    if (found?.state !== 'lost' || found.vault) return found
    if (input.withBadDisk?.length) return { ...found, state: 'unavailable' }
    if (input.vault === undefined) return found
    const awayNames = [...found.awayNames, `the vault ${input.vault}`]
    return { ...found, state: 'unavailable', awayNames }
  }
  const names = namesOfPath(path)
  const top = statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  if (top.directoryId === undefined) {
    const { fileId, sizeBytes, version } = top
    const found = fileId && isInScope(scope, path) ? await judge(fileId, top.policy!) : undefined
    if (found !== undefined) yield [{ ...found, path: pathOfNames(names), sizeBytes, version }]
    return
  }
  if (scope !== undefined) {
    for await (const page of entriesInScope(view, { below: top.directoryId, scope, ...options })) {
      const files: EndangeredFile[] = []
      for (const { fileId, policy, path, sizeBytes, version } of page) {
        const found = fileId && (await judge(fileId, policy!))
        if (found !== undefined) files.push({ ...found, path, sizeBytes, version })
      }
      if (files.length > 0) yield files
    }
    return
  }
  for await (const page of KeptFiles.current(view, top.directoryId, options)) {
    const files: EndangeredFile[] = []
    for (const { names: own, path, fileId, sizeBytes, entry } of page) {
      // The file's folder may have been moved out of the path during the scan.
      if (names.some((name, at) => name !== own[at])) continue
      const found = await judge(fileId, entry.policy!)
      if (found !== undefined) files.push({ ...found, path, sizeBytes, version: entry.version })
    }
    if (files.length > 0) yield files
  }
  if (names.length > 0) return
  for await (const { fileId, policy, sizeBytes } of clusterPins(view, options)) {
    const found = await judge(fileId, policy)
    if (found !== undefined) yield [{ ...found, path: '', sizeBytes, version: 0 }]
  }
}

/** Identifies a lost file version, so that a client can recognise its own copy of it. */
export interface LostVersion {
  id: number
  /** Version of the namespace entry. 0 for an earlier version or a file in the trash. */
  version: number
  sizeBytes: number
  sha256?: Uint8Array
}

/**
 * Lists the lost files and lost earlier versions below a path, in pages. Reads every entry in the
 * cluster.
 */
export async function* lostVersions(
  input: EndangeredInput,
  path: string,
  { scope, caller, ...options }: AbortOptions & ScopeOptions & CallerOptions,
): AsyncGenerator<LostVersion[]> {
  const couldRead = pastAccess(input.view, caller)
  const judge = fileJudgeOf(input)
  const top = namesOfPath(path)
  const kept = await KeptFiles.read(input.view, options)
  async function* entries(): AsyncGenerator<LostVersion> {
    for await (const page of kept.all()) {
      for (const file of page) {
        const { names, fileId, kind, entry } = file
        const isBelow = top.every((name, at) => name === names[at])
        if (!isBelow || (await judge(fileId, entry.policy!))?.state !== 'lost') continue
        // Moving a folder into the scope must not reveal its earlier history.
        const ownPath = kept.endedPathOf(file) ?? file.path
        if (!(caller ? couldRead(ownPath, endOf(file.version ?? file)) : isInScope(scope, ownPath)))
          continue
        const { id, version, sizeBytes, sha256 } = entry
        yield { id, version: kind === 'file' ? version : 0, sizeBytes, ...(sha256 && { sha256 }) }
      }
    }
  }
  yield* batches(entries(), LOST_PAGE)
}

/**
 * Returns the error to report when reading a lost or unavailable file, or undefined if the file is
 * neither.
 */
export function whyUnreadable(
  input: EndangeredInput,
  fileId: FileId,
): UnreadableContent | undefined {
  const { view, rebuild, withBadDisk = [] } = input
  // No error is needed for a slice, because its reader falls back to other slices.
  if (contentOf(view, fileId) === undefined || isSlice(view, fileId)) return undefined
  const found = judgeOf({ ...input, observed: input.view }, policiesOf(view))(fileId, '')
  // Reads of a cold file always try the vaults, because they may be reachable again.
  if (found === undefined || found.state === 'at-risk' || found.vault) return undefined
  const { state, away } = found
  if (state === 'lost' && withBadDisk.length > 0) {
    const names = withBadDisk.join(', ')
    const what = `the file can't be read: a disk on ${names} is damaged or not mounted`
    const hint = `repair or reconnect the disk; for instructions, run on ${names}: dps-node status`
    return { away, error: new DpsError('DATA_LOSS', what, { hint }) }
  }
  if (state === 'lost' && input.vault !== undefined) {
    const what = "the file is on no machine, and can't be read from a backup right now"
    return { away, error: new DpsError('DATA_LOSS', what, { hint: 'see: dps-node vault status' }) }
  }
  if (state === 'lost') {
    const hint = 'upload it again if you have a copy; list all lost files: dps-node repair ls'
    const error = new DpsError('DATA_LOSS', 'the file is lost: no machine has a complete copy', {
      hint,
    })
    return { away, error }
  }
  if (away.length === 0 && rebuild !== undefined) {
    const { cause, hint } = explainRebuild(rebuild)
    const what = `the file has not been restored yet: ${cause}`
    return { away, error: new DpsError('UNAVAILABLE', what, { hint }) }
  }
  const names = memberTitles(view, away, { hidesPaths: true })
  const areMachines = names.join() === memberTitles(view, away).join()
  const isOne = (areMachines ? names : away).length === 1
  const what = `the file is on ${names.join(', ')}, which ${isOne ? 'is' : 'are'} not responding`
  const hint = areMachines
    ? `start ${isOne ? names[0] : 'those machines'}; see: dps-node node ls`
    : 'see what to do: dps-node status'
  return { away, error: new DpsError('UNAVAILABLE', what, { hint }) }
}

/** Like {@link judgeOf}, but a file whose own chunks are all readable is only at risk. */
function fileJudgeOf(input: EndangeredInput, options?: { hidesPaths: boolean }) {
  const judge = judgeOf(input, policiesOf(input.view), options)
  return async (fileId: FileId, policy: string): Promise<ReturnType<typeof judge>> => {
    const found = judge(fileId, policy)
    if (found === undefined || found.state === 'at-risk' || found.vault) return found
    return (await input.isReadable?.(fileId)) ? { ...found, state: 'at-risk' } : found
  }
}

function judgeOf(
  { view, observed = view, members, lost, rebuild }: EndangeredInput,
  policyOf: PolicyLookup,
  { hidesPaths = true } = {},
) {
  const keyOf = (fileId: FileId) => Buffer.from(fileId).toString('latin1')
  const reported = new Set(lost.map(keyOf))
  const vaults = listVaults(view)
  const counted = countedMembers(members)
  const answers = (peerId: string) => members.get(peerId)?.answers === true
  const counts = (peerId: string) => {
    const member = counted.get(peerId)
    return member?.answers === true && !member.overlaps && !member.isDoubtful
  }
  const isMember = (peerId: string) => members.has(peerId)
  const mayReturn = (part: FileId) => {
    if (coldVaultOf(view, part) !== undefined || copiesCount(view, part, isMember) > 0) return true
    const { holders = [], coding } = extentWith(view, part) ?? {}
    return mayBeCompleted({ holders, needed: coding?.needed ?? 0 }, members)
  }
  const stateOf = (fileId: FileId, policy: string): EndangeredFile['state'] | undefined => {
    if (coldVaultOf(view, fileId) !== undefined) return undefined
    if (storedAs(view, fileId).some((part) => reported.has(keyOf(part)))) return 'lost'
    const copies = copiesCount(view, fileId, counts)
    if (copies > 1) return undefined
    const hasNoHolder = (part: FileId) =>
      coldVaultOf(view, part) === undefined && holdersOf(view, part).length === 0
    if (rebuild !== undefined && storedAs(view, fileId).some(hasNoHolder)) return 'unavailable'
    if (copiesCount(view, fileId, isMember) === 0)
      return storedAs(view, fileId).every(mayReturn) ? 'unavailable' : 'lost'
    if (copiesCount(view, fileId, answers) === 0) return 'unavailable'
    return counted.size > 1 && failuresToleratedByPolicy(policyOf(policy)) > 0
      ? 'at-risk'
      : undefined
  }
  return (fileId: FileId, policy: string) => {
    const local = stateOf(fileId, policy)
    const cold = local === 'lost' ? undefined : coldStateOf(observed, fileId, vaults)
    const { state, vault } = cold ?? { state: local, vault: undefined }
    if (state === undefined) return undefined
    const away = holdersOf(view, fileId).filter((peerId) => members.has(peerId) && !answers(peerId))
    const awayNames = away.flatMap((peerId) => memberTitles(observed, [peerId], { hidesPaths }))
    return { cid: formatCid(cidOfBytes(fileId)), state, away, awayNames, ...(vault && { vault }) }
  }
}
