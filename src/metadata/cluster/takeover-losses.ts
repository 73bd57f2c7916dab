/** What a takeover may lose, and how that is said to a person. */
import { plural } from '../../base/index.js'

/** Members are identified by their titles. */
export type TakeoverLoss =
  /** The changes of the members from which this node has diverged. */
  | { type: 'diverged-changes' }
  /** This node has every acknowledged change, unless it was rolled back. */
  | { type: 'changes-if-restored'; changedAtMs: number }
  | { type: 'unreplicated-changes'; unreachable: string[] }
  | { type: 'later-changes'; changedAtMs: number }
  /** The current files that need the other members. `count` may be 0. */
  | { type: 'current-files'; count: number; paths: string[]; hasColdFiles: boolean }
  | { type: 'files-on-missing-members' }
  | { type: 'vault-folders' }
  | { type: 'machines'; machines: string[] }
  | { type: 'uncommitted-changes'; count: number }
  | { type: 'corrupt-log' }
  | { type: 'stopped-members'; members: string[] }

/** Describes the consequence of losing revocations. */
export const REVOCATIONS_TEXT =
  'users, tokens, links, devices and public access that were removed since then will work again, and so will old passwords'

/** Formats the time of a change in UTC, because the machines may be in different time zones. */
export function changeTimeText(timeMs: number): string {
  if (timeMs === 0) return 'an unknown time'
  return new Date(timeMs).toISOString().replace(/T(.*)\..*/, ' $1Z')
}

/** Returns the sentence for a loss, without a final period. */
export function takeoverLossText(loss: TakeoverLoss): string {
  switch (loss.type) {
    case 'diverged-changes':
      return 'the other members have diverged from this node: the changes they made since then will not be in the new cluster, but they keep their newer files for you to import'
    case 'changes-if-restored':
      return `the latest change on this node is from ${changeTimeText(loss.changedAtMs)}. If this machine was restored from a backup or an image, later changes will be lost, including revocations: ${REVOCATIONS_TEXT}. Otherwise, no changes made so far will be lost`
    case 'unreplicated-changes': {
      const { unreachable } = loss
      const cause =
        unreachable.length === 0 ? '' : `${unreachable.join(', ')} can't be reached, so `
      return `${cause}changes that have not reached this node will be lost`
    }
    case 'later-changes':
      return `the latest change on this node is from ${changeTimeText(loss.changedAtMs)}. Later changes will be lost, including revocations: ${REVOCATIONS_TEXT}`
    case 'current-files':
      return loss.count === 0
        ? `all files from that time are available${loss.hasColdFiles ? ', except cold files, which remain in their vault' : ''}`
        : `${plural(loss.count, 'file')} from that time can't be read without the other members, such as ${loss.paths.join(', ')}`
    case 'files-on-missing-members':
      return "any files or earlier versions that are stored only on missing disks or machines can't be read until those return. If one returns with newer files, they are kept for you to import"
    case 'vault-folders':
      return "if a vault is stored in a folder there, don't erase that folder: it may hold the only copies of some files"
    case 'machines': {
      const it = loss.machines.length === 1 ? 'it' : 'them'
      return `${loss.machines.join(', ')} will no longer be part of the drive; don't use ${it} again until you have invited ${it} back`
    }
    case 'uncommitted-changes':
      return `${plural(loss.count, 'change')} that may never have been acknowledged will be applied`
    case 'corrupt-log':
      return "this node's log was damaged, so changes that it had acknowledged may be lost"
    case 'stopped-members':
      return `these members have stopped but are reachable: ${loss.members.join(', ')}; restart them first, which may make a recovery unnecessary`
  }
}
