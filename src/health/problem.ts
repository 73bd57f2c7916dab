/** The types that describe a problem and its kind. */

/** Severities, most urgent first. Advice never notifies and does not affect the health. */
export const SEVERITIES = ['critical', 'warning', 'advice'] as const
type Severity = (typeof SEVERITIES)[number]

/**
 * Who may see a problem, widest first: every user, those who can read the whole drive, or only
 * admins.
 */
export const AUDIENCES = ['users', 'readers', 'admins'] as const
export type Audience = (typeof AUDIENCES)[number]

/** The kinds of remedy, each with its description for the reference. */
export const ACTIONS = {
  wait: 'Nothing, because the node resolves it by itself',
  run: 'Run the first command of the hint',
  'stop-and-run': 'Stop the node, run the first command of the hint, and start the node again',
  restart: 'Restart the node',
  'start-machine': 'Turn on or reconnect the machines that are offline',
  'mount-disk': 'Connect and mount the disk, or replace it',
  'check-disk': 'Check the disk and its cable, or replace it',
  'free-space': 'Free up space, or add a disk',
  'set-clock': "Correct the machine's clock",
  'stop-clone': 'Stop the node that runs on the copied data directory',
  update: 'Update dps-node',
  review: 'Read the hint and decide. Its commands may discard data, so never run them unattended',
} as const

/** The delay of a problem that is listed, but never causes a notification. */
export const NEVER = Number.POSITIVE_INFINITY

/** The error behind a problem. A `DpsError` has this shape. */
export interface Cause {
  message: string
  hint?: string | undefined
}

/** Identifies a member, and the machine that it runs on. */
export interface Place {
  /** Peer id of the member. */
  member: string
  /** Peer id of the machine's host. It differs from `member` only for a protected disk. */
  machine: string
  /** Name of the machine. */
  name: string
  /** Folder of the protected disk that the member runs on. */
  diskPath?: string | undefined
}

/** One row of the table of problems. `Args` are the arguments of its facts. */
export interface ProblemKind<Args = never> {
  /** One sentence for the reference and the Prometheus rules. */
  summary: string
  /**
   * Subject of a notification whose message is too long for that, in up to 42 characters.
   * @default the summary
   */
  title: string
  /**
   * Who can detect the problem:
   *
   * - `member`: only the affected member, which reports it to the others.
   * - `process`: only the affected member, and it does not concern the others.
   * - `peer`: a member that deals with the affected one, and reports it to the others.
   * - `drive`: every member, from the state and the reports.
   *
   * Messages of the last two identify the machine themselves.
   */
  origin: 'member' | 'process' | 'peer' | 'drive'
  severity: Severity
  audience: Audience
  /** The affected component. It is all that anonymous callers of `/health` learn. */
  serviceId: string
  /** Whether it fails `/health` on its own machine, or on all machines if it is about the drive. */
  failsHealth: boolean
  /** Whether the member's copies may not be what it has confirmed, so that they don't count. */
  weakensCopies: boolean
  /** How long its source must observe it before reporting it, in milliseconds. */
  detectionMs: number
  /** How long it must last before a notification is sent, in milliseconds, or {@link NEVER}. */
  delayMs: number
  /** Kinds that hide this one on the same member. If both have a subject, it must be the same. */
  supersededBy: readonly string[]
  /** Kinds that hide this one wherever they occur. */
  supersededAnywhereBy: readonly string[]
  /**
   * Kinds whose notification includes this one if both begin together. It is for consequences that
   * are too serious to hide.
   */
  notifiedWith: readonly string[]
  /** Kinds with the same id and severity after which this one causes another notification. */
  worseThan: readonly string[]
  /** Whether it is normal for as long as `recover` runs, so that it causes no notification then. */
  isRecoveryStep: boolean
  /**
   * Pattern of the id, in which `CODE`, `SUBJECT`, `MEMBER` and `MACHINE` are replaced. Kinds that
   * describe the same fault share an id, and the one that comes first in the table is listed.
   */
  id: string
  action: keyof typeof ACTIONS
  message(args: Args): string
  hint(args: Args): string
}

/**
 * A fact combined with its row of the table. Members send problems in this form, so that an older
 * version can show a kind that it doesn't know.
 */
export interface DescribedProblem {
  code: string
  /** Stays the same for as long as the cause persists. */
  id: string
  /** The disk, vault, device or worker concerned. Empty if there is none. */
  subject: string
  /** Path of the disk concerned. Empty if there is none. */
  disk: string
  origin: string
  severity: string
  audience: string
  serviceId: string
  failsHealth: boolean
  delayMs: number
  action: string
  message: string
  hint: string
  /** The `count` of its fact, such as a number of files or errors. More is worse. */
  count?: number | undefined
}

/** An entry in the list of problems, as one machine sees it. */
export interface Problem extends DescribedProblem {
  severity: Severity
  audience: Audience
  /** The member that has or reported the problem. Undefined if it is about the whole drive. */
  place: Place | undefined
  /** Whether it fails `/health` on this machine. */
  failsHealth: boolean
  /** Whether it comes from the report of another member. */
  isReported: boolean
  /** Whether another problem explains it. It is then not shown, but not resolved either. */
  isSuperseded: boolean
}
