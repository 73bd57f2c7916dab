/**
 * The table of problem kinds. A new problem needs one row here, and one source that reports its
 * fact.
 *
 * Codes and ids are part of the API and never change. Within a severity, problems are listed in the
 * order of their rows, so causes come before their consequences. The reference page and the
 * Prometheus rules are generated from this table by `npm run reference`.
 *
 * A message about a member must also read well after "On nas, ", which is how other machines and
 * notifications show it. Where commands fail with the same error, the fact passes that error as its
 * `cause`, so that both use the same words.
 */
import { DAY_MS, HOUR_MS, humanBytes, MINUTE_MS, plural, shellWord } from '../base/index.js'
import { type Cause, NEVER, type ProblemKind } from './problem.js'

/** The default delay. It is longer than an election or a restart of the program. */
const SETTLED_MS = 30_000
/** Delay for the problems that a machine causes while it reboots. */
const REBOOT_MS = 90_000
/** Time allowed for updating all machines, before older versions cause a notification. */
const UPDATE_MS = DAY_MS
/** Time without any progress after which copying counts as stuck. */
export const REPAIR_STUCK_MS = HOUR_MS
/** Time without any progress after which moving files counts as stuck, if space is short. */
export const MOVE_STUCK_MS = 2 * MINUTE_MS
/**
 * Time within which files must move to the overflow vault while a node is low on space. If no files
 * move, either the remaining ones must stay local or offloading is stuck.
 */
export const OFFLOAD_STUCK_MS = 10 * MINUTE_MS

type Defaults = Partial<Omit<ProblemKind, 'message' | 'hint'>>
type Row<Args> = Defaults & Pick<ProblemKind<Args>, 'summary' | 'action' | 'message' | 'hint'>

/** Returns a function that completes the rows of one section of the table. */
function section(defaults: Defaults & Pick<ProblemKind, 'origin' | 'serviceId' | 'id'>) {
  return <Args = unknown>(row: Row<Args>): ProblemKind<Args> => ({
    title: row.summary.replace(/\.$/, ''),
    severity: 'warning',
    audience: 'readers',
    failsHealth: false,
    weakensCopies: false,
    detectionMs: 0,
    delayMs: SETTLED_MS,
    supersededBy: [],
    supersededAnywhereBy: [],
    notifiedWith: [],
    worseThan: [],
    isRecoveryStep: false,
    ...defaults,
    ...row,
  })
}

const FATAL = { severity: 'critical', failsHealth: true } as const
const ADVICE = { severity: 'advice', delayMs: NEVER } as const
const OF_MEMBER = { origin: 'member', id: 'CODE/MEMBER' } as const
const OF_DRIVE = { origin: 'drive', serviceId: 'cluster', id: 'CODE' } as const

const disk = section({ ...OF_MEMBER, ...FATAL, serviceId: 'store', id: 'disk/SUBJECT/MACHINE' })
const store = section({ ...OF_MEMBER, serviceId: 'store' })
const replica = section({ ...OF_MEMBER, ...FATAL, serviceId: 'cluster', audience: 'users' })
const time = section({ ...OF_MEMBER, serviceId: 'cluster', audience: 'users', id: 'time/MACHINE' })
const node = section({ ...OF_MEMBER, serviceId: 'node' })
const drive = section(OF_DRIVE)
const device = section({ ...OF_DRIVE, serviceId: 'sync', audience: 'admins' })
const membership = section({ ...OF_DRIVE, ...ADVICE, audience: 'users' })
const safeguard = section({ ...OF_DRIVE, ...ADVICE, serviceId: 'safeguards', audience: 'admins' })

const DISK_OUTAGES = [
  'disk-missing',
  'disk-not-restored',
  'disk-stopped',
  'disk-read-only',
  'disk-failing',
  'disk-unresponsive',
  'disk-unavailable',
  'disk-silent',
]
/** These share an id, so that the repair of the known damage is not announced as the end. */
const DAMAGE = { id: 'chunks-corrupt/MEMBER', weakensCopies: true } as const
const OUTAGES = [...DISK_OUTAGES, 'machine-offline', 'no-leader']
/** A member with one of these problems no longer follows the cluster. */
const DETACHED = ['removed', 'taken-over', 'diverged', 'replica-stopped']

type Caused = { cause: Cause }
type Named = { name: string }
type OnDisk = { disk: string }
type DiskErrors = OnDisk & {
  count: number
  otherDisks?: readonly string[]
  /** The outlets put the path of a protected disk before the message. */
  isProtected?: boolean
}
type DiskScrub = DiskErrors & { done: number }
type OfVault = { subject: string }
type OfBackup = OfVault & {
  /** Time of the newest complete backup, or 0 if there is none. */
  completeAtMs: number
  /** Number of files that only this vault has. It is 0 if there are only parts of such files. */
  coldFiles?: number
}
type VaultFailure = OfBackup & Caused & { purpose: string }
type OfDevice = Named & { deviceId: string; user: string; others: number }
type TimeJump = { sizeMs: number; leftMs: number }
type ReportedCopies = {
  count: number
  cid: string
  wanted: number
  secondHand: number
  witness: string
}

const secondHandText = ({ cid, wanted, secondHand, witness }: ReportedCopies) =>
  `the publication ${cid} has its ${wanted} wanted copies, but this node can't reach ${secondHand} of them, and knows that second hand from ${witness}`
const othersToo = ({ count }: ReportedCopies) =>
  count > 1 ? `. This applies to ${count} publications in total` : ''

const FROM_CAUSE = {
  message: ({ cause }: Caused) => cause.message,
  hint: ({ cause }: Caused) => cause.hint ?? '',
}
const FINDING = {
  message: ({ finding }: { finding: string }) => finding,
  action: 'review',
} as const
const NO_HINT = () => ''
const LIST_FILES = 'list the affected files: dps-node repair ls'
const SET_CLOCK = 'correct it, for example with: timedatectl set-ntp true'
const CHECK_CLOCK = `if the clock is right, there is nothing to do. Otherwise ${SET_CLOCK}`

const KINDS = {
  // ---- Disks

  'disk-missing': disk({
    summary: 'A disk is not mounted.',
    action: 'mount-disk',
    ...FROM_CAUSE,
  }),
  'disk-not-restored': disk<OnDisk & { subject: string }>({
    summary: 'A protected disk still belongs to the drive, but its machine no longer has it.',
    title: 'A disk is missing',
    action: 'mount-disk',
    message: ({ disk }) => `the disk that was previously at ${disk} is missing`,
    hint: ({ subject }) =>
      `mount it, and pass its folder to: dps-node recover DIR; if it is permanently lost, run: dps-node disk retire ${subject}`,
  }),
  'disk-stopped': disk<OnDisk & Caused>({
    summary: "The process of a protected disk can't start, or has exited.",
    title: 'A disk is not working',
    action: 'check-disk',
    message: ({ disk, cause }) => `the disk holding ${disk} is not working: ${cause.message}`,
    hint: checkDisk,
  }),
  'disk-foreign': disk({
    summary: 'A protected disk belongs to a different drive.',
    title: 'A disk belongs to a different drive',
    action: 'review',
    ...FROM_CAUSE,
  }),
  'disk-read-only': disk<OnDisk>({
    summary: 'A file system has become read-only, which usually follows an error on its disk.',
    title: 'A disk has become read-only',
    action: 'check-disk',
    message: ({ disk }) => `the file system of ${disk} is read-only, probably after a disk error`,
    hint: () =>
      'look for errors in the system log. Stop the node, check the file system and mount it again, or replace the disk',
  }),
  'disk-failing': disk({
    summary: 'A disk returns errors or has hung.',
    action: 'check-disk',
    ...FROM_CAUSE,
  }),
  'volume-corrupt': disk({
    summary: 'A database that holds file data is corrupt.',
    title: 'File data on a disk is damaged',
    action: 'stop-and-run',
    ...FROM_CAUSE,
  }),
  'disk-unresponsive': disk<OnDisk>({
    summary: 'The process of a protected disk does not respond.',
    title: 'A disk is not responding',
    action: 'check-disk',
    message: ({ disk }) => `the disk holding ${disk} is damaged or not responding`,
    hint: checkDisk,
  }),
  'disk-unavailable': disk<OnDisk & Named>({
    summary: 'A disk is unavailable, and its machine has not reported why.',
    title: 'A disk is unavailable',
    origin: 'drive',
    failsHealth: false,
    action: 'check-disk',
    message: ({ disk, name }) =>
      `The disk holding ${disk} on ${name} is not mounted or not working`,
    hint: askMachine,
  }),
  'disk-silent': disk<Named>({
    summary: "A machine can't measure one of its disks.",
    title: 'A disk is not responding',
    origin: 'drive',
    id: 'disks/MACHINE',
    failsHealth: false,
    supersededBy: ['disk-missing', 'disk-failing', 'disk-unavailable', 'meta-corrupt'],
    action: 'check-disk',
    message: ({ name }) => `A disk on ${name} is not responding`,
    hint: askMachine,
  }),
  'disks-share-device': disk({
    summary: 'Two protected folders are on the same physical disk.',
    title: 'Two protected folders share a disk',
    weakensCopies: true,
    id: 'CODE/SUBJECT/MACHINE',
    action: 'review',
    ...FROM_CAUSE,
  }),
  'disk-setup-failed': disk({
    summary: 'Protecting, restoring or replacing a disk has failed.',
    title: 'Setting up a disk has failed',
    id: 'CODE/MACHINE',
    notifiedWith: DISK_OUTAGES,
    action: 'review',
    ...FROM_CAUSE,
  }),
  'disk-full': disk({
    summary: "A disk is so full that its databases can't be written.",
    title: 'A disk is full',
    id: 'full/SUBJECT/MACHINE',
    action: 'free-space',
    ...FROM_CAUSE,
  }),
  'disk-nearly-full': drive<
    OnDisk &
      Named & {
        leftBytes: number
        /** Name of the overflow vault, which should have freed space. */
        overflow: string | undefined
        usage: { parts: string; hint: string | undefined } | undefined
      }
  >({
    summary: 'A disk has less than a tenth of its capacity left, and less than 16 GiB.',
    title: 'A disk is nearly full',
    detectionMs: OFFLOAD_STUCK_MS,
    serviceId: 'store',
    id: 'full/SUBJECT/MACHINE',
    supersededBy: ['disk-size-unknown'],
    action: 'free-space',
    message: ({ disk, name, leftBytes, overflow }) =>
      `The disk holding ${disk} on ${name} is nearly full (${humanBytes(leftBytes)} left)${overflow ? `, and files are not moving to cold storage in ${overflow}` : ''}`,
    hint: ({ name, usage }) =>
      [
        usage?.parts && `${name} holds ${usage.parts}`,
        usage?.hint,
        `to add a disk, run on ${name}: dps-node disk add DIR`,
      ]
        .filter(Boolean)
        .join('; '),
  }),
  'disk-size-unknown': store({
    summary: 'A file system does not report its size, so nothing is stored on it.',
    title: "A disk's size is unknown",
    id: 'CODE/SUBJECT/MACHINE',
    action: 'review',
    ...FROM_CAUSE,
  }),
  'disk-exposed': store({
    summary: "Other users of the machine can read the node's files.",
    id: 'CODE/SUBJECT/MACHINE',
    delayMs: NEVER,
    action: 'review',
    ...FROM_CAUSE,
  }),

  // ---- The data of one member

  'meta-unwritable': store({
    summary: "The `meta/` database can't be written.",
    title: "A database can't be written",
    ...FATAL,
    supersededBy: ['disk-read-only', 'disk-failing', 'disk-full'],
    action: 'check-disk',
    ...FROM_CAUSE,
  }),
  'meta-corrupt': store({
    summary: 'The `meta/` database is corrupt, so no space is freed.',
    title: 'A database is damaged',
    ...FATAL,
    action: 'stop-and-run',
    ...FROM_CAUSE,
  }),
  'chunks-corrupt': store<{ count: number; example: string; reason: string }>({
    summary: 'File data on a disk is corrupt, and has not been replaced yet.',
    title: 'File data on a disk is damaged',
    ...DAMAGE,
    ...FATAL,
    notifiedWith: DISK_OUTAGES,
    action: 'run',
    message: ({ count, example, reason }) =>
      `${example} is damaged: ${reason}${count > 1 ? `. ${count} chunks are damaged in total` : ''}`,
    hint: () => 'run: dps-node verify --repair',
  }),
  'chunks-irreparable': store<{ count: number; example: string; reason: string }>({
    summary: 'File data on a disk is corrupt, and no connected machine or disk can replace it.',
    title: "Damaged file data can't be repaired",
    id: 'chunks-corrupt/MEMBER',
    ...FATAL,
    notifiedWith: DISK_OUTAGES,
    worseThan: ['chunks-corrupt'],
    action: 'review',
    message: ({ count, example, reason }) =>
      `${example} is damaged: ${reason}${count > 1 ? `. ${count} chunks are damaged in total` : ''}`,
    hint: () =>
      `no other copy is available. To try again, run: dps-node verify --repair; ${LIST_FILES}`,
  }),
  'disk-scrubbing': store<DiskScrub>({
    summary: 'Damaged data was found on a disk, and the rest of that disk is being checked.',
    title: 'A disk has errors, and is being checked',
    ...DAMAGE,
    supersededBy: [...DISK_OUTAGES, 'volume-corrupt'],
    action: 'wait',
    message: (args) => `${errorsOn(args)}. The rest is being checked (${percentOf(args)} done)`,
    hint: () =>
      'damaged data is repaired from other copies as it is found. To check at full speed, run: dps-node scrub run',
  }),
  'disk-scrub-paused': store<DiskScrub>({
    summary: 'Damaged data was found on a disk, but the check of the rest of that disk is paused.',
    title: 'A disk has errors, and its check is paused',
    ...DAMAGE,
    supersededBy: [...DISK_OUTAGES, 'volume-corrupt'],
    action: 'run',
    message: (args) =>
      `${errorsOn(args)}. There may be more, but the check is paused (${percentOf(args)} done)`,
    hint: () => 'resume it: dps-node scrub resume',
  }),
  'disk-unreliable': store<DiskErrors & { lastMs: number; dataDir: string | undefined }>({
    summary: 'A disk has had repeated errors, the latest within 30 days, and should be replaced.',
    title: 'A disk should be replaced',
    id: 'CODE/SUBJECT/MACHINE',
    supersededBy: DISK_OUTAGES,
    action: 'review',
    message: (args) =>
      `${errorsOn(args)}, the latest on ${minuteOf(args.lastMs).slice(0, 10)}. The disk may be failing`,
    hint: ({ disk, dataDir, isProtected }) =>
      `to replace it, add a new disk: dps-node disk add DIR; then run: dps-node disk retire ${shellWord(disk)}; ${dataDir && !isProtected ? `also move ${dataDir} to another disk while the node is stopped; ` : ''}if you keep the disk, this warning ends after 30 days without an error`,
  }),
  'gc-halted': store({
    summary: 'Garbage collection has found an inconsistency, and has stopped.',
    title: 'Garbage collection has stopped',
    action: 'restart',
    ...FROM_CAUSE,
  }),
  'purge-stuck': store<Caused>({
    summary: "The data of purged files can't be erased.",
    title: "Purged files can't be erased",
    notifiedWith: [...OUTAGES, 'gc-halted', 'meta-corrupt'],
    action: 'review',
    message: ({ cause }) => `data from purged files may still be on this node: ${cause.message}`,
    hint: retryAfter,
  }),
  'no-space-for-copies': store<{ count: number }>({
    summary: 'A machine has no space for the copies that it should store.',
    title: 'There is no space for copies',
    serviceId: 'files',
    supersededBy: ['disk-full'],
    notifiedWith: ['disk-nearly-full', 'disk-full'],
    action: 'free-space',
    message: ({ count }) =>
      `this node does not have enough free space for its copies of ${plural(count, 'file')}`,
    hint: () => 'give the node more space; see what is using it: dps-node status',
  }),
  'files-incomplete': store<{
    count: number
    /** Some of the files. `name` is a CID if the path is unknown. */
    examples: readonly { name: string; missing: string; isUnsearched: boolean }[]
    isAlone: boolean
  }>({
    summary: "A machine can't fetch files that it should store.",
    serviceId: 'files',
    supersededBy: ['disk-read-only', 'disk-full', 'no-space-for-copies', 'replica-stopped'],
    // Its cause or its consequence notifies: an outage, unreadable files, or a stuck repair.
    delayMs: NEVER,
    action: 'review',
    message: ({ count, examples }) =>
      [
        ...examples.map(
          ({ name, missing }) =>
            `${name} is incomplete on this node: no connected member has ${missing}`,
        ),
        ...(count > examples.length ? [`${count} files are incomplete in total`] : []),
      ].join('. '),
    hint: ({ examples, isAlone }) => {
      const unnamed = examples.find(({ isUnsearched }) => isUnsearched)
      const find = unnamed ? `find its path: dps-node verify ${unnamed.name}; ` : ''
      return isAlone
        ? `${find}see what to do: dps-node repair ls`
        : `${find}start the nodes that have the missing data; see: dps-node cluster status`
    },
  }),

  // ---- The metadata of one member

  removed: replica<{ clusterId: string }>({
    summary: 'The machine was removed from its cluster.',
    origin: 'process',
    delayMs: NEVER,
    action: 'review',
    message: ({ clusterId }) => `this node was removed from cluster ${clusterId}`,
    hint: () =>
      'to get the drive back, run: dps-node recover; to continue as a single node instead, run: dps-node cluster leave',
  }),
  'taken-over': replica<{ rejoinHint: string }>({
    summary: 'The drive was recovered on another machine, without this one.',
    title: 'Another machine has taken over the drive',
    id: 'CODE/MACHINE',
    action: 'review',
    message: () =>
      'another machine has taken over the drive. This node keeps its files, but is now read-only and no longer runs backups',
    hint: ({ rejoinHint }) => rejoinHint,
  }),
  diverged: replica<{ rejoinHint: string }>({
    summary: 'A machine has changes that the others have lost.',
    title: 'Changes are missing on the other machines',
    action: 'review',
    message: () =>
      'this node has stopped participating in the cluster: it has changes that the majority has lost, probably because other members were restored from backups',
    hint: ({ rejoinHint }) => rejoinHint,
  }),
  'newer-files': replica<{ count: number; examples: readonly string[]; failure?: string }>({
    summary: 'A disk or machine has come back with files that the drive is missing.',
    title: 'Newer files are missing from the drive',
    // The message names files.
    audience: 'admins',
    id: 'CODE/MACHINE',
    isRecoveryStep: true,
    action: 'review',
    message: ({ count, examples, failure }) =>
      failure === undefined
        ? `${plural(count, 'newer file is', 'newer files are')} missing from the drive, such as ${examples.join(', ')}. ${count === 1 ? 'It is' : 'They are'} kept on this machine`
        : `this machine may have newer files than the drive, but its former list of files can't be read: ${failure}`,
    hint: () => 'import or discard them: dps-node recover',
  }),
  'comparing-histories': replica({
    summary: 'A disk or machine has rejoined the drive, and is checking whether files are missing.',
    title: 'The search for missing files is slow',
    severity: 'warning',
    id: 'CODE/MACHINE',
    delayMs: 15 * MINUTE_MS,
    supersededAnywhereBy: ['no-leader'],
    isRecoveryStep: true,
    action: 'wait',
    message: () => 'this machine is checking whether it has files that the drive is missing',
    hint: NO_HINT,
  }),
  'metadata-corrupt': replica<{ divergence: string | undefined }>({
    summary: "A machine's list of files is corrupt, and has not been rebuilt yet.",
    title: 'The list of files is damaged',
    action: 'restart',
    message: ({ divergence = 'a checksum does not match' }) =>
      `the metadata on this node is damaged: ${divergence}`,
    hint: () => 'restart the node. If the problem returns, stop the node and run: dps-node recover',
  }),
  'replica-stopped': replica({
    summary: "A machine's list of files can't be opened or written.",
    title: "The list of files can't be used",
    id: 'replica/MEMBER',
    supersededBy: ['disk-read-only'],
    notifiedWith: [...DISK_OUTAGES, 'disk-full', 'metadata-corrupt'],
    action: 'review',
    ...FROM_CAUSE,
  }),
  'catching-up': replica<{ wasRolledBack: boolean }>({
    summary: 'A machine has lost recent changes, and is fetching them from the others.',
    title: 'Recent changes are still being fetched',
    severity: 'warning',
    delayMs: 15 * MINUTE_MS,
    action: 'wait',
    message: ({ wasRolledBack }) =>
      `${wasRolledBack ? 'this node was rolled back to an earlier state' : "this node's log was damaged or rolled back"}; it will not vote until it has caught up`,
    hint: NO_HINT,
  }),
  'catch-up-refused': replica<{ detail: string }>({
    summary: 'A machine has rejected the history that the others sent to it.',
    title: "The node can't catch up",
    action: 'review',
    message: ({ detail }) => `this node can't catch up: ${detail}`,
    hint: () =>
      'if members were restored from backups, run: dps-node recover; to compare their histories, run on each member: dps-node history ls',
  }),
  'histories-conflict': replica<Named>({
    summary: 'Two machines have different histories, and no majority can choose one.',
    title: 'Two machines have conflicting histories',
    action: 'start-machine',
    message: ({ name }) =>
      `this node and ${name} have conflicting histories, and there is no majority to decide between them`,
    hint: () => 'start all members; if that does not help, run: dps-node recover',
  }),
  cloned: replica<Named>({
    summary: 'Two nodes run on copies of the same data directory.',
    title: 'A data directory was cloned',
    origin: 'peer',
    id: 'CODE/SUBJECT',
    action: 'stop-clone',
    message: ({ name }) =>
      `The data directory of ${name} was cloned: two running nodes have the same identity`,
    hint: () =>
      'stop the copy. To add a node, start it with an empty data directory and invite it: dps-node cluster invite',
  }),
  'checkpoint-missing': replica({
    summary: "The second copy of a machine's list of files can't be written.",
    title: 'The list of files has no second copy',
    supersededBy: ['disk-read-only', 'metadata-corrupt', 'replica-stopped'],
    notifiedWith: [...DISK_OUTAGES, 'disk-full'],
    action: 'check-disk',
    message: FROM_CAUSE.message,
    hint: retryAfter,
  }),
  'history-corrupt': replica({
    summary: 'The daily check of the history has found corruption.',
    title: 'The version history is damaged',
    audience: 'readers',
    id: 'history',
    action: 'review',
    message: () => "part of the version history can't be verified",
    hint: () => 'see what is wrong: dps-node history verify',
  }),

  // ---- The files and machines of the drive

  'no-leader': drive({
    summary: 'Too few machines or disks are online, so the drive is read-only.',
    title: 'The drive is read-only',
    ...FATAL,
    audience: 'users',
    delayMs: REBOOT_MS,
    notifiedWith: DISK_OUTAGES,
    action: 'start-machine',
    ...FROM_CAUSE,
  }),
  'update-required': drive({
    summary: 'The drive is read-only until all of its machines are updated and online.',
    title: 'The drive is read-only until its machines are updated',
    // It doesn't fail the health check, because an orchestrator would stop updating the others.
    severity: 'critical',
    audience: 'users',
    delayMs: HOUR_MS,
    supersededBy: ['no-leader'],
    action: 'update',
    ...FROM_CAUSE,
  }),
  'files-lost': drive({
    summary: 'Some files are not on any machine.',
    worseThan: ['files-unreadable', 'files-not-restored', 'cold-files-unreadable'],
    ...FATAL,
    id: 'unreadable',
    action: 'review',
    message: () => 'Some files are lost',
    hint: () => LIST_FILES,
  }),
  'files-unreadable': drive<{ hasBadDisk: boolean }>({
    summary: 'Some files are only on machines or disks that are offline or damaged.',
    title: "Some files can't be read",
    ...FATAL,
    id: 'unreadable',
    delayMs: REBOOT_MS,
    notifiedWith: DISK_OUTAGES,
    action: 'start-machine',
    message: () => "Some files can't be read",
    hint: ({ hasBadDisk }) =>
      `${hasBadDisk ? 'repair the damaged disks, and ' : ''}reconnect any machines or disks that are offline; ${LIST_FILES}`,
  }),
  'files-not-restored': drive({
    summary: 'A rebuild of the drive, or a vault, has not brought back all files yet.',
    title: 'Some files are not restored yet',
    ...FATAL,
    id: 'unreadable',
    isRecoveryStep: true,
    action: 'review',
    ...FROM_CAUSE,
  }),
  'cold-files-unreadable': drive({
    summary: "Some files are only in a vault that can't supply them.",
    title: "Some cold files can't be read",
    ...FATAL,
    id: 'unreadable',
    delayMs: REBOOT_MS,
    notifiedWith: ['cold-vault-failed', 'cold-vault-offline'],
    ...FINDING,
    hint: () => `see why: dps-node vault status; ${LIST_FILES}`,
  }),
  'no-redundancy': drive<{
    unit: 'disk' | 'machine'
    reason: 'offline' | 'copies' | 'alone' | 'policy'
  }>({
    summary: 'The drive has several machines or protected disks, but some files depend on one.',
    title: 'Some files have no redundancy',
    severity: 'critical',
    id: 'no-failure-tolerated',
    delayMs: REBOOT_MS,
    supersededAnywhereBy: [
      ...DISK_OUTAGES,
      'no-leader',
      'chunks-corrupt',
      'disk-scrubbing',
      'disk-scrub-paused',
      'disks-share-device',
    ],
    notifiedWith: ['machine-offline'],
    action: 'review',
    message: ({ unit }) => `No redundancy: the drive can't tolerate the loss of a ${unit}`,
    hint: ({ reason }) =>
      ({
        offline: 'start the machines that are offline, or add another',
        copies: 'see what is missing: dps-node repair status',
        alone: 'add a second machine that is always on: dps-node cluster invite',
        policy: 'some files use a policy that keeps only one copy; see: dps-node policy ls',
      })[reason],
  }),
  'redundancy-pending': drive<{ unit: 'disk' | 'machine' }>({
    summary: 'Some files have no redundancy until the copies in progress are complete.',
    title: 'Some files have no redundancy yet',
    id: 'no-failure-tolerated',
    // `repair-stuck` notifies sooner if the copies make no progress at all.
    delayMs: DAY_MS,
    supersededAnywhereBy: OUTAGES,
    isRecoveryStep: true,
    action: 'wait',
    message: ({ unit }) =>
      `Some files can't survive the loss of a ${unit} until they have been copied`,
    hint: () => 'see the progress: dps-node repair status',
  }),
  'machine-offline': drive<Named & { operand: string; isRemovable: boolean }>({
    summary: 'A machine that should always be on does not respond, so its condition is unknown.',
    title: 'The machine is offline',
    id: 'away/MACHINE',
    // The machine is running, and has reported why it does not participate.
    supersededBy: [...DETACHED, 'disk-read-only', 'disk-failing'],
    delayMs: REBOOT_MS,
    action: 'start-machine',
    message: ({ name }) => `${name} is offline or unreachable`,
    hint: (args) => (args.isRemovable ? startOrRemove(args) : 'start it'),
  }),
  'spare-outdated': drive<Named & { operand: string; offMs: number }>({
    summary: 'A spare has been offline for a week.',
    id: 'spare/MACHINE',
    action: 'start-machine',
    message: ({ name, offMs }) =>
      `${name} has been offline for ${Math.floor(offMs / DAY_MS)} days, so its spare copy is missing all changes since then`,
    hint: startOrRemove,
  }),
  'no-space-to-move': drive<{ leftBytes: number }>({
    summary: 'A conversion, a retirement or a change of policy has stopped for lack of free space.',
    title: 'There is no space to move files',
    detectionMs: MOVE_STUCK_MS,
    serviceId: 'files',
    supersededAnywhereBy: OUTAGES,
    action: 'free-space',
    message: ({ leftBytes }) =>
      `${humanBytes(leftBytes)} of files can't be moved or converted, because too few disks have free space`,
    hint: () =>
      'this continues by itself once you delete files and empty the trash, or add a disk: dps-node disk add DIR',
  }),
  'drain-stalled': drive<Named & Caused & { leftBytes: number }>({
    summary: 'No file has left a drained machine for two minutes.',
    title: 'A drain makes no progress',
    id: 'drain-stalled/MACHINE',
    detectionMs: MOVE_STUCK_MS,
    serviceId: 'files',
    delayMs: HOUR_MS,
    notifiedWith: [...OUTAGES, 'no-space-to-move'],
    action: 'review',
    message: ({ name, leftBytes, cause }) =>
      `${humanBytes(leftBytes)} of files can't be moved off ${name}: ${cause.message}`,
    hint: FROM_CAUSE.hint,
  }),
  'drive-full': drive({
    summary: 'Too few machines have free space for new files.',
    title: 'The drive is full',
    detectionMs: OFFLOAD_STUCK_MS,
    serviceId: 'store',
    notifiedWith: ['disk-nearly-full', 'disk-full', ...DISK_OUTAGES],
    action: 'free-space',
    message: () =>
      'The cluster is full: new files are rejected, and nothing is deleted early to free up space',
    hint: () => 'see which nodes are full: dps-node node ls',
  }),
  'copies-missing': drive<{ isAtRisk: boolean }>({
    summary: 'Some files have fewer copies than their policy requires, and none are being made.',
    title: 'Some copies are missing',
    serviceId: 'files',
    delayMs: HOUR_MS,
    supersededAnywhereBy: OUTAGES,
    notifiedWith: ['no-redundancy', 'drive-full'],
    action: 'review',
    message: () => 'Some copies are missing',
    hint: ({ isAtRisk }) => (isAtRisk ? LIST_FILES : 'see why: dps-node repair status'),
  }),
  'repair-stuck': drive({
    summary: 'The amount of data that still has to be copied has not fallen for an hour.',
    title: 'Copying makes no progress',
    detectionMs: REPAIR_STUCK_MS,
    serviceId: 'files',
    delayMs: REBOOT_MS,
    supersededAnywhereBy: OUTAGES,
    action: 'review',
    message: () => 'Copying has made no progress for an hour, so some copies are still missing',
    hint: () => 'see what is missing: dps-node repair status',
  }),
  'versions-unreadable': drive({
    summary: "Some deleted files or earlier versions can't be read.",
    title: "Some earlier versions can't be read",
    id: 'past',
    delayMs: REBOOT_MS,
    notifiedWith: DISK_OUTAGES,
    action: 'start-machine',
    message: () => "Some deleted files or earlier versions can't be read",
    hint: () =>
      'they can be restored if the disks or machines that store them come back. Otherwise this ends when they expire, or when you delete them with "trash empty"; list them: dps-node trash ls',
  }),
  'version-outdated': drive<{ newest: string; older: readonly (Named & { version: string })[] }>({
    summary: 'The machines run different versions.',
    id: 'outdated',
    delayMs: UPDATE_MS,
    action: 'update',
    message: ({ newest, older }) => {
      const names = older.map(({ name, version }) => `${name} (${version})`)
      return `A version of dps-node older than ${newest} is running on ${names.sort().join(', ')}`
    },
    hint: () => 'update the machines one at a time; see docs/how-to/update.md',
  }),

  // ---- Clocks

  'clock-wrong': time<Named & { aheadMs: number }>({
    summary: "A machine's clock differs from those of the others.",
    title: 'The clock is wrong',
    origin: 'drive',
    id: 'clock/MACHINE',
    failsHealth: true,
    action: 'set-clock',
    message: ({ name, aheadMs }) =>
      `The clock of ${name} is ${roughly(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'} the other nodes`,
    hint: () => SET_CLOCK,
  }),
  'clock-unset': time<{ clockMs: number }>({
    summary: "A machine's clock shows an impossible date.",
    title: 'The clock is not set',
    failsHealth: true,
    action: 'set-clock',
    message: ({ clockMs }) => `the clock is not set: it shows ${minuteOf(clockMs).slice(0, 10)}`,
    hint: () => SET_CLOCK,
  }),
  'clock-went-back': time<TimeJump>({
    summary: 'The time has jumped backwards.',
    failsHealth: true,
    action: 'set-clock',
    message: ({ sizeMs, leftMs }) =>
      `the clock went back by ${roughly(sizeMs)}; the cluster will ignore the change for another ${roughly(leftMs)}`,
    hint: () => CHECK_CLOCK,
  }),
  'clock-jumped': time({
    summary: 'The time has jumped ahead, so deletions by age are postponed.',
    title: 'The time has jumped ahead',
    action: 'set-clock',
    message: jumpedAhead,
    hint: () => CHECK_CLOCK,
  }),
  'clock-jumped-locally': time({
    summary: 'The time has jumped ahead on a machine that deletes nothing, as it does after sleep.',
    origin: 'process',
    delayMs: NEVER,
    action: 'wait',
    message: jumpedAhead,
    hint: () => CHECK_CLOCK,
  }),

  // ---- Vaults

  'cold-vault-failed': drive<VaultFailure>({
    summary: "A vault that has the only copy of some files can't be read.",
    title: "A vault with cold files can't be read",
    ...FATAL,
    id: 'vault/SUBJECT/failure',
    action: 'review',
    message: vaultFailed,
    hint: FROM_CAUSE.hint,
  }),
  'vault-failed': drive<VaultFailure>({
    summary: 'A backup or another task of a vault has failed.',
    title: 'A task of a vault has failed',
    id: 'vault/SUBJECT/failure',
    notifiedWith: DISK_OUTAGES,
    action: 'review',
    message: vaultFailed,
    hint: FROM_CAUSE.hint,
  }),
  'cold-vault-offline': drive<OfBackup & Caused>({
    summary: 'A vault that has the only copy of some files is on a machine that is offline.',
    title: 'A vault with cold files is offline',
    ...FATAL,
    id: 'vault/SUBJECT/writer',
    delayMs: REBOOT_MS,
    action: 'start-machine',
    message: vaultOffline,
    hint: FROM_CAUSE.hint,
  }),
  'vault-offline': drive<OfBackup & Caused>({
    summary: 'A vault is a folder on a machine that is offline or was removed.',
    title: 'A vault is offline',
    id: 'vault/SUBJECT/writer',
    delayMs: REBOOT_MS,
    action: 'start-machine',
    message: vaultOffline,
    hint: FROM_CAUSE.hint,
  }),
  'vault-on-offline-spare': drive<OfBackup & Caused>({
    summary: 'A vault is a folder on a spare that is turned off.',
    id: 'vault/SUBJECT/writer',
    // `vault-behind` notifies once a change has waited for a day.
    delayMs: NEVER,
    action: 'start-machine',
    message: vaultOffline,
    hint: FROM_CAUSE.hint,
  }),
  'cold-files-lost': drive<OfVault & { count: number }>({
    summary: 'A vault has lost the only copy of some files.',
    title: 'A vault has lost some cold files',
    ...FATAL,
    id: 'vault/SUBJECT/lost',
    action: 'review',
    message: ({ subject, count }) =>
      `The vault ${subject} has lost the only copy of ${plural(count, 'cold file')}`,
    hint: () =>
      'if this is an older copy of the vault, connect the right disk. To list the affected files, run: dps-node repair ls',
  }),
  'vault-data-lost': drive<OfVault & { detail: string }>({
    summary: "A vault is corrupt, and the drive can't replace all that it has lost.",
    title: 'A vault has lost data',
    ...FATAL,
    id: 'vault/SUBJECT/damage',
    action: 'run',
    message: ({ subject, detail }) => `The vault ${subject} is damaged: ${detail}`,
    hint: checkVault,
  }),
  'vault-corrupt': drive<OfVault & { detail: string; repair: 'pending' | 'failed' | 'done' }>({
    summary: 'Corruption was found in a vault.',
    id: 'vault/SUBJECT/damage',
    action: 'run',
    message: ({ subject, detail, repair }) => {
      const what = {
        pending: 'is damaged',
        failed: 'had a fault',
        done: 'had a fault and was repaired with the data that the cluster still has',
      }
      return `The vault ${subject} ${what[repair]}: ${detail}`
    },
    hint: checkVault,
  }),
  'vault-read-only': drive<OfVault & { hasLocks: boolean; isOverflow: boolean }>({
    summary: 'The drive was rebuilt from a vault, and does not write to it yet.',
    title: 'A vault receives no new backups',
    id: 'vault/SUBJECT/read-only',
    isRecoveryStep: true,
    action: 'review',
    message: ({ subject, hasLocks, isOverflow }) =>
      `The vault ${subject} receives no new backups${hasLocks ? ' or lock renewals' : ''} from this cluster, which was rebuilt from it${isOverflow ? '. No files are moved there, so writes will fail when the disks are full' : ''}`,
    hint: ({ subject }) =>
      `if the previous cluster is permanently gone, run: dps-node vault take-over ${subject}`,
  }),
  'vault-incomplete': drive<OfBackup & { count: number }>({
    summary: 'The newest backup is missing files.',
    id: 'vault/SUBJECT/incomplete',
    action: 'run',
    message: (args) =>
      `The vault ${args.subject} is missing files or folders in its newest snapshot (${args.count} in total). ${vaultContents(args)}`,
    hint: ({ subject }) => `list them: dps-node vault run ${subject}`,
  }),
  'vault-behind': drive<OfBackup>({
    summary: 'A change has not been backed up for more than a day.',
    title: 'The backup is more than a day behind',
    id: 'vault/SUBJECT/behind',
    isRecoveryStep: true,
    action: 'review',
    message: (args) =>
      `The vault ${args.subject} is more than a day behind. ${vaultContents(args)}`,
    hint: ({ subject }) => `see what it is doing: dps-node vault status ${subject}`,
  }),
  'vault-unchecked': drive<OfVault & { checkedAtMs: number }>({
    summary: 'The monthly test restore of a vault is overdue.',
    title: "A vault's test restore is overdue",
    id: 'vault/SUBJECT/unchecked',
    action: 'run',
    message: ({ subject, checkedAtMs }) =>
      `The vault ${subject} has not had a test restore ${checkedAtMs > 0 ? `since ${minuteOf(checkedAtMs)}` : 'yet'}`,
    hint: ({ subject }) => `run one with: dps-node vault check ${subject}`,
  }),
  'vault-lost-branch': drive<OfVault & Caused>({
    summary: 'A vault has files that the drive lost in a rollback.',
    title: 'A vault has files that the drive has lost',
    id: 'vault/SUBJECT/lost-branch',
    isRecoveryStep: true,
    action: 'review',
    message: ({ subject, cause }) => `The vault ${subject} ${cause.message}`,
    hint: FROM_CAUSE.hint,
  }),
  'vault-nested': drive<
    OfVault & { folders: readonly string[]; excluded: readonly string[]; storesCold: boolean }
  >({
    summary: 'A backup includes what looks like another vault.',
    title: 'A backup includes another vault',
    id: 'vault/SUBJECT/nested-vault',
    action: 'review',
    message: ({ subject, folders }) =>
      `The vault ${subject} backs up what looks like another vault, in ${folders.join(', ')}. If two drives back up each other's vaults, both will grow endlessly`,
    hint: ({ subject, folders, excluded, storesCold }) => {
      const flags = [...excluded, ...folders].map((path) => `--except ${shellWord(path)}`)
      return storesCold
        ? "a vault that stores cold files can't use --except, so move the other vault off this drive"
        : `if you don't need a backup of anything there, exclude it: dps-node vault set ${subject} ${flags.join(' ')}`
    },
  }),

  // ---- Publications

  'pins-incomplete': node<{ count: number; cid: string }>({
    summary: 'Pins have lost data together with a disk, because they have no redundancy.',
    title: 'Some pins are incomplete',
    serviceId: 'files',
    notifiedWith: DISK_OUTAGES,
    action: 'review',
    message: ({ count, cid }) =>
      `the pin ${cid} is incomplete, because part of it was on a disk that is missing or damaged${count > 1 ? `. ${count} pins are incomplete in total` : ''}`,
    hint: ({ cid }) =>
      `bring the disk back, or publish the files again. To fetch them from other peers, run: dps-node verify --repair; to give this one up, run: dps-node pin rm ${cid}`,
  }),
  'published-copies-missing': node<{
    count: number
    cid: string
    wanted: number
    confirmed: number
  }>({
    summary: 'Too few other peers keep a publication, and no other has taken a copy.',
    title: 'A publication has too few copies',
    serviceId: 'files',
    action: 'review',
    message: ({ count, cid, wanted, confirmed }) =>
      `the publication ${cid} has ${confirmed} of ${wanted} wanted copies on other peers${count > 1 ? `. ${count} publications have too few in total` : ''}`,
    hint: ({ cid }) =>
      `choose more friends in exchange.friends and ask them to add this node to their exchange.allow, publish it again with a lower --replicate, or unpin it. See when each copy was last confirmed: dps-node stat ${cid}`,
  }),
  'published-copies-pending': node<{
    count: number
    cid: string
    wanted: number
    confirmed: number
  }>({
    summary: 'Copies of a publication are being made, or a holder has not confirmed its copy.',
    title: 'A publication has too few copies for now',
    serviceId: 'files',
    delayMs: NEVER,
    action: 'wait',
    message: ({ count, cid, wanted, confirmed }) =>
      `the publication ${cid} has ${confirmed} of ${wanted} wanted copies on other peers for now${count > 1 ? `. ${count} publications have too few in total` : ''}`,
    hint: ({ cid }) =>
      `a copy that stays unconfirmed for exchange.repair_after is replaced. See when each copy was last confirmed: dps-node stat ${cid}`,
  }),
  'published-copies-unverified': node<ReportedCopies>({
    summary:
      'A publication has enough copies only according to a peer that is not in `exchange.allow`.',
    title: 'Copies of a publication are known only second hand',
    serviceId: 'files',
    action: 'review',
    message: (fact) => `${secondHandText(fact)}, which is not in exchange.allow${othersToo(fact)}`,
    hint: ({ cid }) =>
      `if that peer is a friend, add it to exchange.allow, which also lets it store copies here. Until then, this node makes more copies when it can. See who has them: dps-node stat ${cid}`,
  }),
  'published-copies-second-hand': node<ReportedCopies>({
    ...ADVICE,
    summary: "A publication has enough copies, including some that only a friend's node can reach.",
    title: 'Copies of a publication are known second hand',
    serviceId: 'files',
    action: 'wait',
    message: (fact) => `${secondHandText(fact)}${othersToo(fact)}`,
    hint: ({ cid }) => `see when each copy was last confirmed: dps-node stat ${cid}`,
  }),
  'name-not-updated': node<{
    count: number
    label: string
    version: number
    reason: string
    isTooLarge: boolean
    isOwn: boolean
  }>({
    summary:
      'The newest version of a published or followed name is too large, private or unreachable.',
    title: "A name's newest version is missing",
    serviceId: 'files',
    action: 'review',
    message: ({ count, label, version, reason }) =>
      `could not take version ${version} of the name ${label}: ${reason}${count > 1 ? `. ${count} names are out of date in total` : ''}`,
    hint: ({ isTooLarge, isOwn }) => {
      const advice = isOwn
        ? ' To replace that version, publish the files again with the same --as.'
        : isTooLarge
          ? ' If it exceeds a limit, pin the ticket again with a higher --max-size, or raise exchange.quota.'
          : ''
      return `the node keeps the previous version and tries again.${advice} To list the names, run: dps-node pin ls`
    },
  }),

  // ---- Devices

  'sync-asking': device<OfDevice>({
    summary: 'Sync on a device is waiting for a decision.',
    title: 'Sync is waiting for your decision',
    id: 'sync/asking/SUBJECT',
    action: 'review',
    message: (args) => `Sync on ${devices(args)} is waiting for your decision`,
    hint: ({ name }) => `open Devices in the web app, or run on ${name}: dps-node sync status`,
  }),
  'sync-stopped': device<OfDevice>({
    summary: 'Sync on a device has stopped.',
    id: 'sync/stopped/SUBJECT',
    action: 'review',
    message: (args) => `Sync on ${devices(args)} has stopped`,
    hint: askDevice,
  }),
  'sync-problems': device<OfDevice>({
    summary: "Some files on a device can't be synced.",
    id: 'sync/problems/SUBJECT',
    action: 'review',
    message: (args) => `Some files on ${devices(args)} can't be synced`,
    hint: askDevice,
  }),
  'sync-conflicts': device<OfDevice>({
    summary: 'A device has sync conflicts.',
    id: 'sync/conflicts/SUBJECT',
    action: 'review',
    message: (args) => `There are sync conflicts on ${devices(args)}`,
    hint: ({ name }) => `open Conflicts in the web app, or run on ${name}: dps-node sync conflicts`,
  }),
  'sync-silent': device<OfDevice>({
    summary: 'A device has not been in contact for a week.',
    title: 'A device has been silent for a week',
    id: 'sync/silent/SUBJECT',
    action: 'review',
    message: (args) => `No contact with ${devices(args)} for a week`,
    hint: ({ deviceId }) =>
      `start sync or the app on the device, or remove it: dps-node device rm ${deviceId}`,
  }),
  'sync-outdated': device<OfDevice>({
    summary: 'A device runs an older version than the drive.',
    title: 'A device runs an older version',
    id: 'sync/outdated/SUBJECT',
    delayMs: UPDATE_MS,
    action: 'update',
    message: (args) => `An older version of dps-node is running on ${devices(args)}`,
    hint: () => 'update it; see docs/how-to/update.md',
  }),

  // ---- The node's process

  starting: node({
    summary: 'The node is starting or stopping.',
    origin: 'process',
    failsHealth: true,
    delayMs: NEVER,
    action: 'wait',
    message: () => 'the node is starting or stopping',
    hint: NO_HINT,
  }),
  restoring: node<{ cause?: Cause | undefined }>({
    summary: 'A fresh installation is taking over the drive on its protected disks.',
    title: 'The restore has not finished',
    origin: 'process',
    serviceId: 'restore',
    failsHealth: true,
    delayMs: HOUR_MS,
    isRecoveryStep: true,
    action: 'wait',
    message: () => 'the drive is being restored from its disks',
    hint: ({ cause }) => (cause ? `the last attempt failed: ${cause.message}` : ''),
  }),
  'join-pending': node<{ cause: Cause | undefined }>({
    summary: 'The node has not joined the cluster in its `cluster.join` setting yet.',
    title: 'The node has not joined its cluster',
    origin: 'process',
    serviceId: 'cluster',
    failsHealth: true,
    delayMs: 15 * MINUTE_MS,
    action: 'review',
    message: ({ cause }) =>
      `this node has not joined its cluster yet${cause ? `: ${cause.message}` : ''}`,
    hint: ({ cause }) => cause?.hint ?? '',
  }),
  'discovery-failed': node<{ detail: string }>({
    summary: 'mDNS fails on every network interface.',
    serviceId: 'host',
    id: 'CODE/MACHINE',
    delayMs: NEVER,
    action: 'review',
    message: ({ detail }) => `this node cannot search the local network for peers: ${detail}`,
    hint: () =>
      'allow UDP port 5353 and restart the node, or turn off local discovery: dps-node config set network.mdns false',
  }),
  'relay-unreachable': node<Caused & { subject: string }>({
    summary: "A relay doesn't respond, or has revoked the drive.",
    title: "A relay doesn't work",
    serviceId: 'host',
    id: 'CODE/SUBJECT/MACHINE',
    delayMs: 15 * MINUTE_MS,
    action: 'review',
    message: ({ cause }) => `${cause.message}, so nobody can connect through it`,
    hint: ({ subject, cause }) =>
      `${cause.hint ?? 'check the relay'}; if you no longer need it, run: dps-node relay rm ${shellWord(subject)}`,
  }),
  'web-name-refused': node<Caused & { subject: string }>({
    summary: "No relay passes browsers on to the drive's web address.",
    title: "The web address doesn't work",
    serviceId: 'web-address',
    id: 'CODE/SUBJECT/MACHINE',
    delayMs: 15 * MINUTE_MS,
    action: 'review',
    message: ({ subject, cause }) => `${cause.message}, so links to ${subject} don't work`,
    hint: ({ cause }) =>
      `${cause.hint ?? 'check the relay'}; if you no longer need the address, run: dps-node relay web off`,
  }),
  'web-certificate-failing': node<Caused & { subject: string; leftMs: number }>({
    summary: "The certificate of the drive's web address can't be obtained or renewed.",
    title: "The web address's certificate is missing or not renewed",
    serviceId: 'web-address',
    id: 'CODE/SUBJECT/MACHINE',
    delayMs: HOUR_MS,
    action: 'review',
    message: ({ subject, cause, leftMs }) =>
      `links to ${subject} ${leftMs > 0 ? `stop working in ${roughly(leftMs)}` : "don't work"}: ${cause.message}`,
    hint: ({ cause }) => cause.hint ?? 'check the relay',
  }),
  'alerts-undeliverable': node<Caused & { target: string }>({
    summary: 'The mail server or the webhook does not accept notifications.',
    title: "Alerts can't be sent",
    serviceId: 'alerts',
    id: 'CODE/SUBJECT/MACHINE',
    delayMs: HOUR_MS,
    action: 'review',
    message: ({ target, cause }) => `can't send alerts to ${target}: ${cause.message}`,
    hint: ({ cause }) => cause.hint ?? 'send a test alert with: dps-node alerts test',
  }),
  'alerts-unreadable': node<Caused & { channel: string }>({
    summary: "A machine does not have the key to the cluster's alert settings.",
    title: "The alert settings can't be read",
    serviceId: 'alerts',
    id: 'CODE/MACHINE',
    delayMs: HOUR_MS,
    action: 'start-machine',
    message: ({ channel, cause }) =>
      `this node can't read the ${channel} alert settings: ${cause.message}`,
    hint: () => 'start the other nodes, or set up the alerts again: dps-node alerts --help',
  }),
  'worker-failing': node<Caused & { subject: string }>({
    summary: 'A background task has failed in every attempt for at least 30 seconds.',
    title: 'A background task keeps failing',
    // The error can mention any path.
    audience: 'admins',
    id: 'CODE/SUBJECT/MEMBER',
    supersededBy: [
      ...DETACHED,
      'metadata-corrupt',
      'meta-corrupt',
      'meta-unwritable',
      // The facts of these kinds have their worker as the subject.
      'gc-halted',
      'purge-stuck',
      'checkpoint-missing',
      'disk-setup-failed',
      'join-pending',
      'alerts-undeliverable',
      'alerts-unreadable',
    ],
    supersededAnywhereBy: [...DISK_OUTAGES, 'no-leader', 'disk-full', 'cloned'],
    notifiedWith: ['machine-offline'],
    action: 'review',
    message: ({ subject, cause }) =>
      `the background task ${subject} keeps failing: ${cause.message}`,
    hint: retryAfter,
  }),

  // ---- What is unknown

  'check-failed': node<Caused>({
    summary: 'One of the health checks has itself failed.',
    title: 'A health check has failed',
    failsHealth: true,
    supersededBy: [...DETACHED, 'disk-read-only', 'disk-failing'],
    action: 'restart',
    message: ({ cause }) => `part of the node's health is unknown: ${cause.message}`,
    hint: ({ cause }) => cause.hint ?? 'restart the node',
  }),
  electing: node({
    summary: 'The machines are electing a leader.',
    origin: 'process',
    serviceId: 'cluster',
    failsHealth: true,
    delayMs: NEVER,
    supersededBy: [...DETACHED, 'starting'],
    action: 'wait',
    message: () => 'no leader has been elected yet, so the drive may be read-only',
    hint: () => 'try again in a moment',
  }),
  'state-loading': node({
    summary: 'The node does not know yet whether all files are readable.',
    title: "The drive's state is still loading",
    origin: 'process',
    serviceId: 'cluster',
    failsHealth: true,
    delayMs: 15 * MINUTE_MS,
    supersededBy: [...DETACHED, 'starting', 'electing'],
    supersededAnywhereBy: ['no-leader'],
    action: 'wait',
    message: () =>
      "the node is still loading the cluster state, so it can't tell yet whether all files are readable",
    hint: () => 'try again in a moment',
  }),
  'member-unknown': drive<Named & { title: string }>({
    summary: 'A machine or protected disk is online, but has sent no recent report.',
    title: 'A machine or disk has not reported',
    id: 'CODE/MEMBER',
    delayMs: REBOOT_MS,
    supersededAnywhereBy: ['no-leader'],
    notifiedWith: DISK_OUTAGES,
    action: 'review',
    message: ({ title }) => `The health of ${title} is unknown, because it has not reported`,
    hint: askMachine,
  }),
  'problems-omitted': drive<Named & { count: number }>({
    summary: 'A machine has more problems than fit in its report.',
    id: 'CODE/MEMBER',
    // The machine notifies about them itself.
    delayMs: NEVER,
    action: 'review',
    message: ({ name, count }) => `${name} has ${plural(count, 'problem')} not shown here`,
    hint: askMachine,
  }),

  // ---- Advice

  'node-stopped': membership({
    summary: '`cluster status` shows the last known state of a node that is not running.',
    action: 'restart',
    message: () => 'the node is not running, so this is its last known state',
    hint: () => 'start it with: dps-node',
  }),
  'two-voters': membership<{ hasLearners: boolean }>({
    summary: 'Only two machines vote, so the drive needs both to accept changes.',
    action: 'review',
    message: () =>
      'there are only 2 voting nodes: if one of them fails, the cluster becomes read-only',
    hint: ({ hasLearners }) =>
      hasLearners
        ? 'make a third node a voter: dps-node cluster promote PEER'
        : 'invite a third node: dps-node cluster invite',
  }),
  'import-pending': membership<{ folder: string }>({
    summary: 'The files of a machine that has joined are still being imported.',
    action: 'wait',
    message: ({ folder }) => `this node's files are still being imported to ${folder}`,
    hint: NO_HINT,
  }),
  'member-diverged': membership<Named>({
    summary: '`cluster status` has found a machine that has changes which the others have lost.',
    id: 'CODE/MEMBER',
    action: 'review',
    message: ({ name }) =>
      `${name} has stopped participating: it has changes that this cluster has lost`,
    hint: ({ name }) => `for instructions, run on ${name}: dps-node status`,
  }),
  'member-rolled-back': membership<Named>({
    summary: '`cluster status` has found a machine that does not know this one.',
    id: 'CODE/MEMBER',
    action: 'review',
    message: ({ name }) =>
      `${name} is running, but does not know this node: it may have been restored from a backup made before this node joined`,
    hint: () => 'see how to continue: dps-node recover',
  }),
  'voters-offline': membership<{ offline: number; voters: number; hasMajority: boolean }>({
    summary: '`cluster status` has found that no other voter may fail.',
    supersededAnywhereBy: DISK_OUTAGES,
    action: 'start-machine',
    message: ({ offline, voters, hasMajority }) =>
      `${offline} of ${voters} voting nodes ${offline === 1 ? 'is' : 'are'} offline: ${hasMajority ? 'if another one fails, the cluster becomes' : 'without a majority, the cluster is'} read-only`,
    hint: ({ hasMajority }) =>
      hasMajority
        ? 'restart the offline nodes; remove a node only if it is permanently lost: dps-node node remove NAME'
        : '',
  }),
  'features-blocked': membership<Named & { isResponding: boolean }>({
    summary: '`cluster status` has found a machine whose version holds back new features.',
    id: 'CODE/MACHINE',
    supersededBy: ['update-required'],
    action: 'update',
    message: ({ name, isResponding }) =>
      `${name} ${isResponding ? 'runs' : 'is not responding and may run'} an older version of dps-node; new features are unavailable until it is updated`,
    hint: ({ name }) => `update dps-node on ${name}`,
  }),
  'needs-disks': safeguard({
    summary: 'The only machine would not survive the loss of a disk.',
    ...FINDING,
    hint: () => 'see: dps-node disk protect --help',
  }),
  'needs-machine': safeguard({
    summary: 'The files would not survive the loss of a machine.',
    ...FINDING,
    hint: () => 'see: dps-node cluster invite --help',
  }),
  'needs-backup': safeguard({
    summary: 'The drive has no reliable backup.',
    ...FINDING,
    hint: () => 'see: dps-node vault --help',
  }),
  'needs-alerts': safeguard({
    summary: 'Notifications are not set up, or may not arrive.',
    ...FINDING,
    hint: () => 'see: dps-node alerts --help',
  }),
}

export type ProblemCode = keyof typeof KINDS

/** What a component reports: a code, what it is about, and the arguments of its row. */
export type Fact = {
  [Code in ProblemCode]: {
    code: Code
    /** Id of the disk or device, or name of the vault or worker. */
    subject?: string
    /** Path of the disk. */
    disk?: string
    /** Peer id of the affected member, for a kind whose origin is `drive`. */
    member?: string
  } & Parameters<(typeof KINDS)[Code]['message']>[0]
}[ProblemCode]

/** The rows of the table in order, keyed by code. */
export const PROBLEM_KINDS: ReadonlyMap<string, ProblemKind> = new Map(Object.entries(KINDS))

function checkDisk({ disk }: OnDisk): string {
  return `check the disk and make sure that no other node is using it. To replace it, add a new disk and then run: dps-node disk retire ${shellWord(disk)}`
}

function errorsOn({ disk, otherDisks = [], count, isProtected }: DiskErrors): string {
  const disks = `disk${otherDisks.length > 0 ? 's' : ''} holding ${[disk, ...otherDisks].join(' and ')}`
  return `${plural(count, 'error was', 'errors were')} found${isProtected ? '' : ` on the ${disks}`}`
}

function percentOf({ done }: DiskScrub): string {
  return `${Math.floor(done * 100)} %`
}

/** Workers back off for up to hours, so the hint says how to retry without waiting. */
function retryAfter({ cause }: Caused): string {
  return `${cause.hint ?? 'fix the cause'}; the node retries from time to time, and after a restart`
}

function askMachine({ name }: Named): string {
  return `for details, run on ${name}: dps-node status`
}

function askDevice({ name }: Named): string {
  return `to see why, run on ${name}: dps-node sync status`
}

function startOrRemove({ operand }: { operand: string }): string {
  return `start it, or remove it: dps-node node remove ${operand}`
}

function devices({ name, user, others }: OfDevice): string {
  return `${name}${user && ` (${user})`}${others > 0 ? ` and ${plural(others, 'other device')}` : ''}`
}

function jumpedAhead({ sizeMs, leftMs, isAtStart }: TimeJump & { isAtStart: boolean }): string {
  const what = isAtStart
    ? `this node was off for ${roughly(sizeMs)}, or the clock jumped ahead`
    : `the clock jumped ahead by ${roughly(sizeMs)}`
  return `${what}; for the next ${roughly(leftMs)}, this will not cause anything to be deleted`
}

function vaultFailed(args: VaultFailure): string {
  const why = args.cause.message.replace(/\.$/, '')
  return `The vault ${args.subject} failed to ${args.purpose}: ${why}. ${vaultContents(args)}`
}

function vaultOffline(args: OfBackup & Caused): string {
  return `The vault ${args.subject} ${args.cause.message}. ${vaultContents(args)}`
}

function vaultContents({ completeAtMs, coldFiles }: OfBackup): string {
  const backup = completeAtMs
    ? `Its newest complete backup is from ${minuteOf(completeAtMs)}`
    : 'It has no complete backup'
  if (coldFiles === undefined) return backup
  const cold = coldFiles > 0 ? plural(coldFiles, 'cold file') : 'parts of files'
  return `It has the only copy of ${cold}. ${backup}`
}

function checkVault({ subject }: OfVault): string {
  return `check the whole vault: dps-node vault check ${subject} --all`
}

function minuteOf(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 16).replace('T', ' ')} UTC`
}

function roughly(ms: number): string {
  const minutes = Math.max(1, Math.round(ms / MINUTE_MS))
  if (minutes < 120) return plural(minutes, 'minute')
  return ms < 2 * DAY_MS ? `${Math.round(ms / HOUR_MS)} hours` : `${Math.round(ms / DAY_MS)} days`
}
