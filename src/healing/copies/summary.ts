/**
 * Pure functions that produce the health summary on the first line of `status`. The web app uses
 * the text up to the first period, colon or comma as its headline.
 */

/**
 * Describes a rebuild whose members are still restoring their files. Until it finishes, a file
 * without holders is not necessarily lost.
 */
export interface UnfinishedRebuild {
  /** Names of the members that do not have enough free space to restore their files. */
  tooFull: readonly string[]
  /** Name of the vault that the files are restored from, if not from members. */
  vault?: string
}

export interface Outlook {
  failuresTolerated: number
  failuresToleratedAfterRepair: number
  secondsLeft: number | undefined
  /**
   * Number of voters that can fail without losing the quorum. Negative if the quorum is already
   * lost.
   */
  spareVoters: number
  members: number
  /**
   * Names of the machines that the summary mentions. A name is empty if it does not identify its
   * machine. Without names, the summary only counts machines.
   */
  names?: {
    offline: readonly string[]
    /** Machines with a disk that is not responding. */
    troubled: readonly string[]
    /** Machines whose copies count towards redundancy. */
    fullTime: readonly string[]
    /** Machines that are missing copies of some files. */
    behind: readonly string[]
  }
  /**
   * Set if some machine runs one member per disk. The summary then counts disks instead of
   * machines.
   */
  disks?: {
    /** Number of machines whose copies count towards redundancy. */
    machines: number
    survivesMachine: boolean
    /** True while files are still moving to the disk members. */
    isConverting: boolean
  }
  /**
   * Number of members that are offline, and number that have an unresponsive disk. Both are 0 if
   * only part-time nodes are offline and nothing depends on them.
   */
  absent: { of: number; offline: number; troubled: number }
  /** Reason why the files have no redundancy, if they have none and the cause is known. */
  weakness: keyof typeof WEAKNESSES | 'part-time' | undefined
  /** True if some files would stay unreadable even with all members back online. */
  isLost: boolean
  /** True if a disk is damaged or missing. Files that appear to be lost may be on that disk. */
  hasBadDisk: boolean
  /** Set if some files are waiting for an unfinished rebuild. */
  rebuild: UnfinishedRebuild | undefined
  /**
   * What prevents higher fault tolerance:
   *
   * - `node`: copies are missing because a node is offline.
   * - `disk`: there is not enough free space for the missing copies.
   * - `spare`: there would not be enough free space to replace the copies of a lost node.
   * - An object: an erasure code with `needed` data slices requires `nodes` nodes, but the cluster
   *   only `has` fewer.
   */
  lack: keyof typeof ADVICE | { needed: number; nodes: number; has: number } | undefined
}

/**
 * Messages for the reasons why files have no redundancy. `repair ls` lists the affected files only
 * for `copies`.
 */
const WEAKNESSES = {
  doubt: 'Some files may have no redundancy: not all of their copies are reliable',
  copies: 'Some files have no redundancy',
  past: 'Some deleted files or earlier versions have no redundancy',
  policy: 'Some files have no redundancy: their policy keeps only one copy',
}

const ADVICE = {
  progress: 'Some copies are missing, and none has been completed for several minutes',
  node: 'Some copies are missing: bring the offline machine back, or add another',
  disk: 'There is not enough free space for more copies: add a disk',
  spare: 'There is not enough free space to restore redundancy if a machine fails: add a disk',
}

const TOLERATES = 'The drive can tolerate the loss of'

/** Checks whether a summary was made while all relevant nodes seemed to be working. */
export function assumesAllWork(summary: string): boolean {
  return summary.startsWith(TOLERATES)
}

/**
 * Returns the health summary, without a final period. The worst fact comes first, so a summary
 * starts with "The drive can tolerate" only if all relevant nodes are working.
 */
export function summaryOf(outlook: Outlook): string {
  const { disks, failuresTolerated, spareVoters } = outlook
  const { names, ...unnamed } = outlook
  const showsNames = names !== undefined
  if (disks === undefined) return summaryOfNodes(outlook, showsNames)
  const isWorking = failuresTolerated >= 0 && spareVoters >= 0
  if (isWorking && disks.isConverting)
    return "Files are moving between disks. Until that finishes, the drive can't tolerate the loss of a disk"
  const ofDisks = summaryOfNodes(unnamed, showsNames)
    .replace('bring the offline machine back, or add another', 'reconnect or replace the disk')
    .replace('has a disk that is not', 'is not')
    .replace('have a disk that is not', 'are not')
    .replace(/\bmachine(s?)\b/g, 'disk$1')
  if (!isWorking || disks.machines < 2) return ofDisks
  return `${ofDisks}. ${disks.survivesMachine ? 'No files are lost if a whole machine fails' : 'Some files depend on a single machine'}`
}

function summaryOfNodes(outlook: Outlook, showsNames: boolean): string {
  const { failuresTolerated, isLost, rebuild } = outlook
  const away = absences(outlook)
  if (failuresTolerated >= 0) return [...away, ...toleranceOf(outlook)].join('. ')
  if (isLost && outlook.hasBadDisk)
    return ["Some files can't be read: a disk is damaged or not mounted", ...away].join('. ')
  if (isLost) return ['Some files are lost: no machine has a complete copy', ...away].join('. ')
  if (rebuild !== undefined) {
    const { cause } = explainRebuild(rebuild, { showsNames })
    return [`Some files have not been restored yet: ${cause}`, ...away].join('. ')
  }
  return `Some files can't be read: ${away.join('. ') || 'the machines that store them are offline'}`
}

/** Returns the reason why a rebuild has not finished, and a hint on what to do. */
export function explainRebuild(
  { tooFull, vault }: UnfinishedRebuild,
  { showsNames = true } = {},
): { cause: string; hint: string } {
  if (vault !== undefined) {
    return {
      cause: `they are on no machine, but ${showsNames ? `the vault ${vault}` : 'a vault'} may have them`,
      hint: 'they are downloaded as soon as the vault is connected and there is space; see: dps-node vault status',
    }
  }
  if (tooFull.length > 0) {
    return {
      cause: `the rebuild needs more free space on ${showsNames ? tooFull.join(', ') : nodes(tooFull.length)}`,
      hint: 'keep the files from the old cluster, and add a disk there: dps-node disk add DIR',
    }
  }
  return {
    cause: 'the rebuild is still running or is waiting for more machines',
    hint: 'rejoin all machines from the old cluster; list the affected files: dps-node repair ls',
  }
}

function absences({ absent, names }: Outlook): string[] {
  const describe = (which: 'offline' | 'troubled', one: string, several: string) => {
    const count = absent[which]
    if (count === 0) return []
    const subject = listed(names?.[which]) ?? `${count} of ${nodes(absent.of)}`
    return [`${subject} ${count === 1 ? one : several}`]
  }
  const trouble = 'a disk that is not responding'
  return [
    ...describe('offline', 'is offline', 'are offline'),
    ...describe('troubled', `has ${trouble}`, `have ${trouble}`),
  ]
}

/** Joins one or two machine names. Returns undefined if there are more, or if one is empty. */
function listed(names: readonly string[] = []): string | undefined {
  if (names.length === 0 || names.length > 2 || names.includes('')) return undefined
  return names.toSorted().join(' and ')
}

function toleranceOf(outlook: Outlook): string[] {
  const {
    failuresTolerated,
    failuresToleratedAfterRepair,
    secondsLeft,
    spareVoters,
    members,
    lack,
  } = outlook
  if (spareVoters < 0) return ['The drive is read-only: too few machines are online']
  if (failuresTolerated === 0 && members === 1)
    return ['Your files are stored on this machine only']
  if (failuresToleratedAfterRepair > failuresTolerated && secondsLeft !== undefined) {
    const time = roughly(secondsLeft)
    if (members === 2 && outlook.absent.offline + outlook.absent.troubled === 0) {
      const target = listed(outlook.names?.behind)
      const copying = target === undefined ? 'Copying is in progress' : `Copying to ${target}`
      return [copying, `Your files will be on both machines in ${time}`]
    }
    const then = `your files will then survive the loss of ${nodes(failuresToleratedAfterRepair)}`
    return [toleranceText(outlook, `. Copying will finish in ${time}, and ${then}`)]
  }
  return [toleranceText(outlook, ''), ...(lack === undefined ? [] : [adviceOf(lack, outlook)])]
}

function adviceOf(lack: NonNullable<Outlook['lack']>, { absent }: Outlook): string {
  if (lack === 'node' && absent.offline === 0 && absent.troubled > 0)
    return 'Some copies are missing: check that disk'
  if (typeof lack === 'string') return ADVICE[lack]
  const { needed, nodes: wanted, has } = lack
  const more = wanted === 3 && has === 2 ? 'a third machine' : `${wanted} machines, not ${has}`
  return `The ${needed}+${wanted - needed} policy needs ${more}: add ${nodes(wanted - has)}, or choose another policy`
}

/**
 * Describes how many failures the drive can tolerate.
 * @param soon a sentence to append about the state after repair, including its leading period, or
 *   an empty string
 */
function toleranceText(
  { failuresTolerated, spareVoters, absent, weakness, names }: Outlook,
  soon: string,
): string {
  if (failuresTolerated === 0) {
    if (weakness === 'part-time')
      return `The drive runs on ${listed(names?.fullTime) ?? 'one machine'}`
    return `${weakness ? WEAKNESSES[weakness] : 'The drive has no redundancy'}${soon}`
  }
  if (spareVoters === 0 && absent.offline > 0)
    return 'If another machine fails, the drive will become read-only'
  if (spareVoters === 0 && absent.troubled > 0)
    return 'If another machine fails, the drive may become read-only'
  const any = `${TOLERATES} ${nodes(failuresTolerated)}`
  if (spareVoters >= failuresTolerated) return `${any}${soon}`
  if (spareVoters === 0) return `${any}, but it would become read-only${soon}`
  return `${TOLERATES} ${nodes(spareVoters)}. If ${failuresTolerated} fail, it will become read-only`
}

function nodes(count: number): string {
  return count === 1 ? '1 machine' : `${count} machines`
}

function roughly(seconds: number): string {
  if (seconds < 60) return 'under a minute'
  const minutes = Math.round(seconds / 60)
  if (minutes < 120) return `about ${minutes} min`
  const hours = Math.round(minutes / 60)
  return hours < 48 ? `about ${hours} h` : `about ${Math.round(hours / 24)} days`
}
