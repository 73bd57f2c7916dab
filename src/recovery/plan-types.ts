/**
 * The decisions in a recovery plan. `src/cli/recover/wording.ts` turns them into sentences. Machines
 * are identified by their titles, and disks by their folders.
 */
import type { TakeoverLoss } from '../metadata/index.js'
import type { FileCounts, RecoveryFacts, SourceFacts, SourceMember } from './facts.js'

/** What a person has told `recover`. */
export interface RecoveryChoices {
  /** This machine was restored from a backup or an image. */
  isRestored?: boolean
  /** The history to continue from if two have diverged: `here`, `elsewhere`, or a location. */
  continueFrom?: string | undefined
  /** Gives up the kept newer files instead of importing them. */
  discards?: boolean
  /** Rebuilds from a vault without taking it over. */
  isRehearsal?: boolean
  /** Copies files even if they won't all fit. */
  allowsPartial?: boolean
}

export type RecoveryStep =
  /** Takes back this machine's disks from the folders in which they are now mounted. */
  | { type: 'attach-disks'; folders: string[] }
  /** Replaces the data directory's state with that on its protected disks. */
  | { type: 'restore-from-disks'; folders: string[]; from?: string; withoutVoters: boolean }
  /** Continues from this node's state. `without` are the peer ids of the voters that are silent. */
  | { type: 'take-over'; without: string[] }
  /** Continues from the state of the other members. */
  | { type: 'rejoin' }
  | { type: 'rebuild-from-vault' }
  | { type: 'take-over-vault' }
  | { type: 'mark-restored' }
  /** Copies the data of the drive's unreadable files from these sources. */
  | { type: 'restore-files'; locations: string[] }
  /** Imports the kept files, and the newer files in these sources. */
  | { type: 'import'; locations: string[] }
  | { type: 'discard'; examples: string[] }

/** A state that the drive can continue from. */
export type Base =
  | { type: 'here' }
  /** `machines` is empty if only this machine's disks have that state. */
  | { type: 'elsewhere'; machines: string[] }
  /** `source` is undefined if the disks are running, and so can't be read. */
  | { type: 'disks'; source: SourceFacts | undefined }
  | { type: 'source'; source: SourceFacts }
  | { type: 'empty' }

export interface BaseOption {
  /** The value of `continueFrom` that chooses it. */
  value: string
  base: Base
  /** The histories whose newer files are imported then. */
  others: Base[]
}

export type RecoveryLoss =
  | TakeoverLoss
  /** Changes other than files that only this data directory has. */
  | { type: 'own-changes' }
  | { type: 'since-snapshot' }
  | { type: 'since-backup' }
  /** Changes that the disks don't have, which is nothing unless voters are missing. */
  | { type: 'not-on-disks'; withoutVoters: boolean }
  | { type: 'files-on-absent-disks' }
  | { type: 'spare-returns'; machine: string }
  | { type: 'kept-files' }
  /** Unreadable files that no source can complete. */
  | { type: 'files-in-no-source'; files: Pick<FileCounts, 'count' | 'pastCount'> }

/** Something that a person can do. */
export type Advice =
  | { type: 'start-on'; dataDir: string }
  | { type: 'restore-copy' }
  | { type: 'move-aside'; dataDir: string }
  | { type: 'pass-sources' }
  | { type: 'mount-disks'; folders: string[] }
  | { type: 'pass-disks'; disks: AbsentMember[] }
  | { type: 'mount-writable'; folder: string; all: string[] }
  | { type: 'replace-disk'; folder: string }
  | { type: 'protect-again'; folder: string }
  /** The disk belonged to a machine that has left the drive. */
  | { type: 'empty-disk'; folder: string }
  | { type: 'turn-on'; machines: string[]; because?: 'resumes' | 'has-taken-over' }
  | { type: 'recover-there'; machine: string; because: 'is-ahead' | 'has-diverged' }
  | { type: 'recover-there-if-read-only'; machines: string[] }
  | { type: 'join'; machines: string[]; because?: 'removed' | 'taken-over' | 'stranger' }
  /** Another machine has taken over the drive on these disks. */
  | { type: 'join-and-import'; machine: string; folders: string[] }
  | { type: 'leave' }
  | { type: 'overrule'; machine: string }
  | { type: 'invite-back'; machines: string[] }
  | { type: 'invite-old-machines' }
  | { type: 'rehearse' }
  | { type: 'rebuild-on-new-node' }
  | { type: 'add-space'; step: RecoveryStep['type']; neededBytes: number; freeBytes: number }
  | { type: 'problem'; problem: RecoveryFacts['problems'][number] }

/** A member that the restored disks know of, and that is not among them. */
export interface AbsentMember extends SourceMember {
  /** True if one of the given disks is mounted in its former folder. */
  isDisplaced: boolean
}

export interface RecoveryPlan {
  /** What would make a recovery unnecessary, or let it lose less. */
  first: Advice[]
  /** The state that the drive continues from. Undefined if it stays as it is. */
  base: Base | undefined
  losses: RecoveryLoss[]
  steps: RecoveryStep[]
  /** The states that a person has to choose from. There are no steps until then. */
  options: BaseOption[]
  /** What is left for a person to do. */
  advice: Advice[]
  /** True if a person has to follow the advice before the recovery can be completed. */
  isBlocked: boolean
  /** The copies of protected disks that are only read, each with the folder that is used. */
  clones: { location: string; original: string }[]
  absent: AbsentMember[]
}
