/** Gathers the facts for a recovery, from a running node or a stopped one. Nothing is modified. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import {
  areRelated,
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
import { absentDisks, DataDir } from '../store/index.js'
import type { DiskFacts, OwnFacts, RecoveryFacts, SourceFacts } from './facts.js'
import { withFormerState } from './kept-branches.js'
import { responseOf } from './plan.js'
import {
  inspectSources,
  kindOfFolder,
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

/** Describes a node's own drive and the sources, and compares their histories. */
export async function inspectDrive(
  membership: MembershipFacts,
  view: View | undefined,
  given: Sources,
  options: AbortOptions,
): Promise<{ own: OwnFacts; sources: SourceFacts[] }> {
  const own = ownFactsOf(membership, view)
  const sources = await inspectSources(given, view && { branch: { view }, facts: own }, options)
  return { own, sources }
}

function ownFactsOf(membership: MembershipFacts, view: View | undefined): OwnFacts {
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
  dataDir: string,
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
      const sources = await inspectSources(all, undefined, options)
      const disks = listed.map((disk) => diskAmong(disk, mounted, sources))
      return { ...common, own: undefined, failure, disks, sources, kept: [] }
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
      const sources = await inspectSources(all, { branch: { view }, facts: known }, options)
      const disks = listed.map((disk) => diskAmong(disk, mounted, sources))
      const ownDisks = source.records.filter(({ machine }) => machine === saved.peerId)
      const responses = new Map(
        ownDisks.map(({ peerId }) => {
          const found = sources.find((each) => each.peerId === peerId)
          const history = mounted.includes(found?.location ?? '') ? found?.history : undefined
          return [peerId, history ? responseOf(history, source.lineage) : SILENT] as const
        }),
      )
      // This directory is a backup from before the machine was reinstalled and rejoined its disks.
      const isReplaced = sources.some(
        ({ machine, history, members }) =>
          machine === saved.peerId &&
          history?.lineage.at(-1) === source.current.clusterId &&
          isLaterPosition(history.last, saved.last) &&
          members?.some((each) => each.peerId === machine && each.nodeId !== source.current.nodeId),
      )
      const standing = isReplaced ? 'removed' : source.standing
      const others = source.known.filter(({ nodeId }) => !responses.has(peerOf(nodeId)))
      const membership = await withMembers(others, (client, peerId) => {
        if (peerId !== saved.peerId)
          throw new DpsError('DATA_LOSS', 'its identity.key was replaced')
        return inspectMembership({ ...source, standing, client, responses }, options)
      })
      const own = { ...ownFactsOf(membership, view), newerThan: known.newerThan }
      const kept = await keptIn(dataDir, mounted, { view, lineage: source.lineage }, options)
      const absent = await absentDisks(DataDir.pathsOf(dataDir))
      return { ...common, own, disks, absentDisks: absent, sources, kept }
    } catch (error) {
      const { code, message } = toDpsError(error)
      if (code !== 'DATA_LOSS') throw error
      return await withoutOwn(message)
    }
  })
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
