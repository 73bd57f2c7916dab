/** The sentence with which `status` begins. Pure. */

/** Members are still restoring their files after a rebuild. So a file without holders may not be lost. */
export interface UnfinishedRebuild {
  /** The names of the members that have no room for it. */
  tooFull: readonly string[]
}

export interface Outlook {
  failuresTolerated: number
  failuresToleratedAfterRepair: number
  secondsLeft: number | undefined
  /** The number of voters that may fail before there is no majority. */
  spareVoters: number
  members: number
  /** Set if a machine has a member for each disk. The summary then counts disks instead of nodes. */
  disks?: {
    /** The number of machines that store counted copies. */
    machines: number
    survivesMachine: boolean
    /** True while files still move to the disk members. */
    isConverting: boolean
  }
  /** How many members are offline, and how many have trouble with a disk. Both are 0 if only part-time nodes are off and nothing depends on them. */
  absent: { of: number; offline: number; troubled: number }
  /** Why no node may fail, if that is so and a file is the reason. */
  weakness: keyof typeof WEAKNESSES | 'part-time' | undefined
  /** True if some files stay unreadable when all members are back. */
  isLost: boolean
  /** True if a disk is damaged or away. The files that seem lost may be on it. */
  hasBadDisk: boolean
  /** Set if files wait for it. */
  rebuild: UnfinishedRebuild | undefined
  /**
   * The reason why not more nodes may fail. `node`: copies are missing, and an offline node has them. `disk`:
   * there is no room for the missing copies. `spare`: after the loss of a node, there would be no room to
   * replace its copies. Numbers: an erasure code of `needed` data slices wants more nodes than the cluster has.
   */
  lack: keyof typeof ADVICE | { needed: number; nodes: number; has: number } | undefined
}

/** `repair ls` lists files only for the first. */
const WEAKNESSES = {
  copies: 'some files have no copy to spare',
  past: 'some removed or replaced files have no copy to spare',
  policy: 'some files have a policy with one copy',
}

const ADVICE = {
  node: 'Some copies are missing: start the missing node again, or add a node',
  disk: 'There is no room for more copies: add a disk',
  spare: 'There is no room to replace a lost node: add a disk',
}

/** The worst fact comes first, and only a cluster whose nodes all work begins with "Any". */
export function summaryOf(outlook: Outlook): string {
  const { disks, failuresTolerated, spareVoters } = outlook
  const summary = summaryOfNodes(outlook)
  if (disks === undefined) return summary
  const isWorking = failuresTolerated >= 0 && spareVoters >= 0
  if (isWorking && disks.isConverting)
    return 'Files are moving between the disks. Until that is done, no disk may fail'
  const ofDisks = summary
    .replace('start the missing node again, or add a node', 'reconnect the disk, or replace it')
    .replace(/\bnode(s?)\b/g, 'disk$1')
  if (!isWorking || disks.machines < 2) return ofDisks
  return `${ofDisks}. ${disks.survivesMachine ? 'No file is lost if a whole machine fails' : 'Some files depend on a single machine'}`
}

function summaryOfNodes(outlook: Outlook): string {
  const { failuresTolerated, absent, isLost, rebuild } = outlook
  const away = absences(absent)
  if (failuresTolerated >= 0) return [...away, ...toleranceOf(outlook)].join('. ')
  if (isLost && outlook.hasBadDisk)
    return ["Some files can't be read: a disk is damaged or away", ...away].join('. ')
  if (isLost) return ['Some files are lost: no member has them', ...away].join('. ')
  if (rebuild !== undefined)
    return [`Some files are not restored yet: ${explainRebuild(rebuild).cause}`, ...away].join('. ')
  return `Some files can't be read: ${away.join('. ') || 'the nodes that have them are away'}`
}

/** Why a rebuild is not finished, and what to do. */
export function explainRebuild({ tooFull }: UnfinishedRebuild): { cause: string; hint: string } {
  if (tooFull.length > 0) {
    return {
      cause: `the rebuild needs more room on ${tooFull.join(', ')}`,
      hint: 'keep the files of the former cluster, and add a disk there: dps-node disk add DIR',
    }
  }
  return {
    cause: 'the rebuild is still running, or waits for more nodes',
    hint: 'let all nodes of the former cluster join; list the files that wait: dps-node repair ls',
  }
}

function absences({ of, offline, troubled }: Outlook['absent']): string[] {
  const some = (count: number, one: string, several: string) =>
    count === 0 ? [] : [`${count} of ${nodes(of)} ${count === 1 ? one : several}`]
  const trouble = 'a disk that does not answer'
  return [
    ...some(offline, 'is offline', 'are offline'),
    ...some(troubled, `has ${trouble}`, `have ${trouble}`),
  ]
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
  if (spareVoters < 0) return ['Files can only be read: too few nodes answer']
  if (failuresTolerated === 0 && members === 1) return ['Only this node has its files']
  if (failuresToleratedAfterRepair > failuresTolerated && secondsLeft !== undefined)
    return [mayFail(outlook, ` (${failuresToleratedAfterRepair} again in ${roughly(secondsLeft)})`)]
  return [mayFail(outlook, ''), ...(lack === undefined ? [] : [adviceOf(lack, outlook)])]
}

function adviceOf(lack: NonNullable<Outlook['lack']>, { absent }: Outlook): string {
  if (lack === 'node' && absent.offline === 0 && absent.troubled > 0)
    return 'Some copies are missing: check that disk'
  if (typeof lack === 'string') return ADVICE[lack]
  const { needed, nodes: wanted, has } = lack
  const more = wanted === 3 && has === 2 ? 'a third node' : `${wanted} nodes, not ${has}`
  return `${needed}+${wanted - needed} needs ${more}: add ${nodes(wanted - has)}, or choose another policy`
}

/** @param soon a note about the time after the missing copies were made */
function mayFail(
  { failuresTolerated, spareVoters, absent, weakness }: Outlook,
  soon: string,
): string {
  if (failuresTolerated === 0) {
    if (weakness === 'part-time') return 'The drive runs on one machine'
    return `No node may fail${soon}${weakness ? `: ${WEAKNESSES[weakness]}` : ''}`
  }
  if (spareVoters === 0 && absent.offline > 0) return 'If another one fails, files can only be read'
  if (spareVoters === 0 && absent.troubled > 0) return 'If another one fails, changes may stop'
  const any = `Any ${nodes(failuresTolerated)} may fail${soon}`
  if (spareVoters >= failuresTolerated) return any
  if (spareVoters === 0) return `${any}, but then files can only be read`
  return `Any ${nodes(spareVoters)} may fail. If ${failuresTolerated} fail, files can only be read`
}

function nodes(count: number): string {
  return count === 1 ? '1 node' : `${count} nodes`
}

function roughly(seconds: number): string {
  if (seconds < 60) return 'less than a minute'
  const minutes = Math.round(seconds / 60)
  if (minutes < 120) return `about ${minutes} min`
  const hours = Math.round(minutes / 60)
  return hours < 48 ? `about ${hours} h` : `about ${Math.round(hours / 24)} days`
}
