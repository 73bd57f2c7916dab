/**
 * Pure functions that report which safeguards the files have or still need: a second disk, a second
 * machine, a backup, and alerts.
 */

import type { Spare } from '../copies/spares.js'
import type { AlertChannel } from './alert-channels.js'
import { SPARE_OFF_MS } from './drive-facts.js'
import type { WatchedNode } from './watched-cluster.js'

/** Status of one safeguard. The fields are described in `protos/dps/api/v1/monitor.proto`. */
export interface Safeguard {
  id: 'disks' | 'machine' | 'backup' | 'alerts'
  state: 'missing' | 'weak' | 'done'
  message: string
}

/** The properties of a vault that determine its quality as a backup. */
export interface Backup {
  name: string
  /**
   * A sentence that explains why the backup should not be relied on, or an empty string if it is
   * reliable.
   */
  doubt: string
  /** True for the overflow vault, which has the only copy of some files. */
  isOverflow: boolean
  isFolder: boolean
  /**
   * True if this is a folder vault that holds cold files and no vault in another location has a
   * copy of them.
   */
  isOnlyMachine?: boolean
  /**
   * Folders and buckets that are deliberately excluded from the backup. They are mentioned in the
   * message, but don't make the backup weak.
   */
  excludedPaths?: readonly string[]
}

export interface SafeguardsInput {
  nodes: readonly Pick<WatchedNode, 'kind'>[]
  /**
   * Number of node failures that the files can tolerate, as in `FilesHealth`. Undefined if it is
   * not known yet.
   */
  failuresTolerated: number | undefined
  /**
   * Whether the files would survive the loss of a machine, as in `FilesHealth`. Set only if some
   * machine protects its disks.
   */
  survivesMachine?: boolean | undefined
  /**
   * Status of the spares.
   * @default none
   */
  spares?: readonly Pick<Spare, 'completeAtMs' | 'message'>[]
  /** Current cluster time. */
  nowMs?: number
  backups: readonly Backup[]
  /**
   * False if `history.interval` is `never`, which disables automatic sealing. This matters because
   * vaults back up only sealed states.
   */
  sealsByItself: boolean
  channels: readonly AlertChannel[]
}

type Finding = [state: Safeguard['state'], message: string]

/** Rates each safeguard as missing, weak or done, with a message for the user. */
export function safeguardsOf(input: SafeguardsInput): Safeguard[] {
  const named = (id: Safeguard['id'], [state, message]: Finding) => ({ id, state, message })
  // With several machines, losing a disk is no worse than losing a machine, so disks are not listed
  // separately.
  const isSingle = input.nodes.filter(({ kind }) => kind === 'full-time').length < 2
  return [
    ...(isSingle ? [named('disks', disks(input))] : []),
    named('machine', machines(input)),
    named('backup', backup(input)),
    named('alerts', alerts(input)),
  ]
}

function disks({ survivesMachine, failuresTolerated = 0, backups }: SafeguardsInput): Finding {
  if (survivesMachine === undefined)
    return ['missing', 'The drive will stop working if a disk in this machine fails.']
  if (failuresTolerated < 1)
    return ['weak', 'Some files are not currently stored on two working disks.']
  return coldWeakness(backups) ?? ['done', 'Your files can survive the loss of one disk.']
}

function machines(input: SafeguardsInput): Finding {
  const { nodes, failuresTolerated, survivesMachine, backups, spares = [], nowMs = 0 } = input
  const has = (kind: WatchedNode['kind']) => nodes.filter((node) => node.kind === kind).length
  if (has('full-time') < 2) {
    const [newest] = [...spares].sort((a, b) => b.completeAtMs - a.completeAtMs)
    if (newest !== undefined) {
      const isRecent = newest.completeAtMs > 0 && nowMs - newest.completeAtMs < SPARE_OFF_MS
      if (!isRecent) return ['weak', `${newest.message}.`]
      return coldWeakness(backups) ?? ['done', `${newest.message}.`]
    }
    const witness = has('witness') > 0 ? ' A witness does not store any files.' : ''
    return ['missing', `Your files are stored on one machine only.${witness}`]
  }
  if (failuresTolerated === undefined)
    return ['weak', 'Still checking how many copies your files have.']
  if (failuresTolerated < 1 || survivesMachine === false)
    return ['weak', 'Some files don’t have a copy on a second machine that is online.']
  return coldWeakness(backups) ?? ['done', 'Your files can survive the loss of one machine.']
}

/** Cold files are on no member, so neither protected disks nor other machines safeguard them. */
function coldWeakness(backups: readonly Backup[]): Finding | undefined {
  const only = backups.find(({ isOnlyMachine }) => isOnlyMachine)
  if (only === undefined) return undefined
  return [
    'weak',
    `Files in cold storage exist only in ${only.name}, which is a folder on a single machine.`,
  ]
}

function backup({ backups, sealsByItself }: SafeguardsInput): Finding {
  const sound = backups.filter(({ doubt }) => doubt === '')
  const best = sound.find(({ isFolder }) => !isFolder) ?? sound[0]
  if (best === undefined) {
    const doubted = backups.find(({ isOverflow }) => !isOverflow)
    if (doubted !== undefined) return ['weak', doubted.doubt]
    return [
      'missing',
      backups[0]?.doubt ?? 'There is no backup, so a fire or theft could destroy your files.',
    ]
  }
  const except = best.excludedPaths?.length ? ` except for ${best.excludedPaths.join(', ')}` : ''
  const has = `The backup ${best.name} has a complete copy${except}`
  if (!sealsByItself)
    return [
      'weak',
      `${has}, but it is not updated automatically because history.interval is set to never.`,
    ]
  const where = best.isFolder
    ? ' It is a local folder, so a fire or theft could destroy it too.'
    : ''
  return ['done', `${has}.${where}`]
}

function alerts({ channels, nodes }: SafeguardsInput): Finding {
  if (channels.length === 0) return ['missing', 'You won’t be notified if something fails.']
  const working = channels.filter(({ problem }) => problem === '')
  if (working.length === 0) return ['weak', `${channels[0]!.problem.replace(/^./, upper)}.`]
  const goTo = (some: readonly AlertChannel[]) =>
    `Alerts go to ${some.map(({ target }) => target).join(' and ')}.`
  // Part-time nodes are often offline, so they cannot be relied on to send alerts.
  if (nodes.filter(({ kind }) => kind !== 'part-time').length < 2)
    return [
      'done',
      `${goTo(working)} Without a second machine, you won’t be alerted if this one goes down.`,
    ]
  const shared = working.filter(({ isShared }) => isShared)
  if (shared.length > 0) return ['done', goTo(shared)]
  return [
    'weak',
    `${goTo(working)} This is configured only on this machine, so you may not be alerted if it goes down.`,
  ]
}

const upper = (letter: string) => letter.toUpperCase()
