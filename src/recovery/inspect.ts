/** Gathers the facts for a recovery, from a running node or a stopped one. Nothing is modified. */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import {
  type AbortOptions,
  DpsError,
  fileSystemSpace,
  otherDisks,
  toDpsError,
} from '../base/index.js'
import {
  areRelated,
  copiesCount,
  type FileId,
  holdersOf,
  holdsFiles,
  inspectMembership,
  isLaterPosition,
  listVaults,
  type MemberClient,
  type MembershipFacts,
  type OtherMember,
  savedMembership,
  summarizeNewer,
  unreviewedStates,
  type View,
} from '../metadata/index.js'
import { memberDirOf, readDiskList } from '../protected-disks/index.js'
import { peerOf } from '../raft/index.js'
import { HistoryKeys } from '../signed-history/index.js'
import { absentDisks, DataDir, keptBack } from '../store/index.js'
import type { DiskFacts, OwnFacts, RecoveryFacts, SourceFacts } from './facts.js'
import { withFormerState } from './kept-branches.js'
import { responseOf } from './plan.js'
import { NO_PEERS } from './salvage.js'
import { SavedChunks } from './saved-chunks.js'
import {
  inspectSources,
  kindOfFolder,
  type OwnDrive,
  openSavedMember,
  type Sources,
  withResources,
} from './sources.js'

const SILENT: OtherMember['response'] = { kind: 'silent' }

/**
 * Connects to the given members as the stopped node, without starting that node, and calls `use`.
 *
 * @throws DATA_LOSS if the node's identity is unreadable
 */
export type WithMembers = <T>(
  members: readonly { nodeId: string; addrs: readonly string[] }[],
  use: (client: MemberClient | undefined, peerId: string) => Promise<T>,
) => Promise<T>

/** Returns the facts about a node's own drive. Its `newerThan` is still empty. */
export function ownFactsOf(membership: MembershipFacts, view: View | undefined): OwnFacts {
  const vaults = view === undefined ? [] : listVaults(view)
  return {
    ...membership,
    newerThan: {},
    isEmpty: !!view && !holdsFiles(view) && membership.others.length + vaults.length === 0,
    readOnlyVault: vaults.find(({ settings }) => settings.isReadOnly)?.name,
  }
}

/**
 * Gathers the facts about a data directory that no node is running on, or that does not exist. Its
 * protected disks are read like the given folders.
 *
 * @throws FAILED_PRECONDITION if the directory has the format of another version
 */
export function inspectStopped(
  { dataDir, store }: { dataDir: string; store: { capacityBytes: number } },
  given: Sources,
  withMembers: WithMembers,
  options: AbortOptions = {},
): Promise<RecoveryFacts> {
  return withResources(async (scratch, onClose) => {
    const listed = await readDiskList(dataDir)
    const kinds = await Promise.all(listed.map(({ path }) => kindOfFolder(path)))
    const mounted = listed.filter((_, at) => kinds[at] === 'protected-disk').map(({ path }) => path)
    const all = { ...given, folders: [...new Set([...mounted, ...given.folders])] }
    const common = { dataDir, isRunning: false, problems: [] }
    const withoutOwn = async (failure?: string) => {
      const { sources } = await inspectSources(all, undefined, options)
      const disks = listed.map((disk) => diskAmong(disk, mounted, sources))
      const freeBytes = await freeBytesOfNew(dataDir, store.capacityBytes)
      return { ...common, own: undefined, failure, disks, sources, kept: [], freeBytes }
    }
    if (!existsSync(DataDir.pathsOf(dataDir).raft)) return await withoutOwn()
    try {
      const opened = await openSavedMember(dataDir, join(scratch, 'own'))
      if (opened === undefined) return await withoutOwn()
      const { saved, state } = opened
      const { view } = state
      onClose(() => view.close())
      if (saved.isLogLost) throw new DpsError('DATA_LOSS', 'its log of recent changes is lost')
      if (state.isPatched) throw new DpsError('DATA_LOSS', 'its list of files is damaged')
      const source = await savedMembership(saved, state)
      const known = { lineage: source.lineage, newerThan: {} }
      const absent = await absentDisks(DataDir.pathsOf(dataDir))
      const inUse = [...mounted, ...(await addedDisksInUse(dataDir))]
      let asking: Promise<MembershipFacts> | undefined
      const membershipWith = (sources: readonly SourceFacts[]) => {
        asking ??= stoppedMembership(
          source,
          saved.peerId,
          { sources, mounted, withMembers },
          options,
        )
        return asking
      }
      const data: OwnDrive['data'] = async (sources, open) => {
        const stores = []
        for (const folder of [dataDir, ...inUse]) stores.push(...(await open(folder)).stores)
        const isSafe = isSafeWhileStopped(view, await membershipWith(sources))
        return { view, store: new SavedChunks(stores), network: NO_PEERS, isSafe }
      }
      const drive = { branch: { view }, facts: known, inUse, data }
      const { sources, unreadable } = await inspectSources(all, drive, options)
      const disks = listed.map((disk) => diskAmong(disk, mounted, sources))
      const own = { ...ownFactsOf(await membershipWith(sources), view), newerThan: known.newerThan }
      const kept = await keptIn(dataDir, mounted, { view, lineage: source.lineage }, options)
      // The space of a drive that has files depends on its policy, so only its node can tell.
      const freeBytes = own.isEmpty ? await freeBytesOfNew(dataDir, store.capacityBytes) : undefined
      return { ...common, own, disks, absentDisks: absent, sources, unreadable, kept, freeBytes }
    } catch (error) {
      const { code, message } = toDpsError(error)
      if (code !== 'DATA_LOSS') throw error
      return await withoutOwn(message)
    }
  })
}

/** Describes a stopped node's cluster. Its disks are read, and the other machines are asked. */
function stoppedMembership(
  source: Awaited<ReturnType<typeof savedMembership>>,
  host: string,
  around: { sources: readonly SourceFacts[]; mounted: readonly string[]; withMembers: WithMembers },
  options: AbortOptions,
): Promise<MembershipFacts> {
  const { sources, mounted, withMembers } = around
  const ownDisks = source.records.filter(({ machine }) => machine === host)
  const responses = new Map(
    ownDisks.map(({ peerId }) => {
      const found = sources.find(
        (each) => each.peerId === peerId && mounted.includes(each.location),
      )
      return [peerId, found?.history ? responseOf(found.history, source.lineage) : SILENT] as const
    }),
  )
  // This directory is a backup from before the machine was reinstalled and rejoined its disks.
  const isReplaced = sources.some(
    ({ machine, history, members }) =>
      machine === host &&
      history?.lineage.at(-1) === source.current.clusterId &&
      isLaterPosition(history.last, source.last) &&
      members?.some((each) => each.peerId === machine && each.nodeId !== source.current.nodeId),
  )
  const standing = isReplaced ? 'removed' : source.standing
  const others = source.known.filter(({ nodeId }) => !responses.has(peerOf(nodeId)))
  return withMembers(others, (client, peerId) => {
    if (peerId !== host) throw new DpsError('DATA_LOSS', 'its identity.key was replaced')
    return inspectMembership({ ...source, standing, client, responses }, options)
  })
}

/**
 * Trusts the state for the files that other machines help to store, because only a running node can
 * ask those for their chunks. The others are checked, since a stopped node reports no losses.
 */
function isSafeWhileStopped(view: View, { peerId, others }: MembershipFacts) {
  const present = others.filter(({ response }) => response.kind === 'replica')
  const remote = present.filter(({ machine }) => machine !== peerId).map((each) => each.peerId)
  const all = [peerId, ...present.map((each) => each.peerId)]
  return (fileId: FileId) =>
    holdersOf(view, fileId).some((holder) => remote.includes(holder)) &&
    copiesCount(view, fileId, (holder) => all.includes(holder)) > 0
}

/** Returns the folders of the disks from `disk add` that are mounted. */
export async function addedDisksInUse(dataDir: string): Promise<string[]> {
  const absent = await absentDisks(DataDir.pathsOf(dataDir))
  const listed = await otherDisks(dataDir).catch(() => [])
  return listed
    .filter(({ id, pinsOf }) => !pinsOf && absent.every((each) => each.id !== id))
    .map(({ path }) => path)
}

/** Estimates the space of a node that has no files, or returns undefined if it is unknown. */
async function freeBytesOfNew(dataDir: string, capacityBytes: number) {
  let parent = dataDir
  while (!existsSync(parent)) parent = dirname(parent)
  let sumBytes = 0
  for (const folder of [parent, ...(await addedDisksInUse(dataDir).catch(() => []))]) {
    const space = await fileSystemSpace(folder).catch(() => undefined)
    if (!space?.isKnown) return undefined
    const { reserveBytes, ballastBytes } = keptBack(space.totalBytes)
    const limit = (folder === parent && capacityBytes) || Number.POSITIVE_INFINITY
    sumBytes += Math.max(0, Math.min(limit, space.freeBytes - reserveBytes - ballastBytes))
  }
  return sumBytes
}

/**
 * Sets the responses of the other machines that the protected disks among the sources know of. A
 * machine without a drive can only ask them with the identity of such a disk.
 *
 * @param connect returns the function that connects as the member in a data directory
 */
export async function askOtherMachines(
  sources: readonly SourceFacts[],
  connect: (dataDir: string) => WithMembers,
  options: AbortOptions,
): Promise<void> {
  const ask = ({ location, machine, members = [] }: SourceFacts) =>
    withResources(async (scratch, onClose) => {
      const remote = members.filter((each) => each.machine !== machine)
      const opened = remote.length > 0 && (await openSavedMember(memberDirOf(location), scratch))
      if (!opened) return
      onClose(() => opened.state.view.close())
      const source = await savedMembership(opened.saved, opened.state)
      const known = source.known.filter(({ nodeId }) => remote.some((m) => m.nodeId === nodeId))
      const { others } = await connect(memberDirOf(location))(known, (client) =>
        inspectMembership({ ...source, known, state: undefined, client }, options),
      )
      for (const member of remote)
        member.response = others.find(({ peerId }) => peerId === member.peerId)?.response
    })
  // A disk with a damaged identity is reported when its member starts.
  const disks = sources.filter(({ kind }) => kind === 'protected-disk')
  await Promise.allSettled(disks.map(ask))
  options.signal?.throwIfAborted()
}

/** A disk counts as present at any of the listed paths. */
function diskAmong(
  { path, peerId }: Pick<DiskFacts, 'path' | 'peerId'>,
  mounted: readonly string[],
  sources: readonly SourceFacts[],
): DiskFacts {
  const present = sources.filter(({ location }) => mounted.includes(location))
  const found =
    present.find((each) => each.peerId === peerId) ??
    present.find((each) => each.location === path && (!each.peerId || !peerId))
  if (found === undefined) return { path, peerId, failure: 'it is missing', hasDrive: false }
  const hasDrive = found.members?.some((member) => member.peerId === found.machine) ?? false
  return { path: found.location, peerId, failure: found.failure, hasDrive }
}

async function keptIn(
  dataDir: string,
  disks: readonly string[],
  drive: { view: View; lineage: readonly string[] },
  options: AbortOptions,
): Promise<RecoveryFacts['kept']> {
  const kept: RecoveryFacts['kept'][number][] = []
  for (const disk of ['', ...disks]) {
    const { raft, historyKeys } = DataDir.pathsOf(disk === '' ? dataDir : memberDirOf(disk))
    for (const state of await unreviewedStates(raft).catch(() => [])) {
      if (!areRelated(state.lineage, drive.lineage)) continue
      const files = await withFormerState(
        state,
        () => new HistoryKeys(historyKeys),
        (view) => summarizeNewer({ view }, drive, options),
      ).catch((error) => ({ count: 0, sizeBytes: 0, examples: [], failure: error.message }))
      if (files.count > 0 || 'failure' in files) kept.push({ ...files, disk })
    }
  }
  return kept
}
