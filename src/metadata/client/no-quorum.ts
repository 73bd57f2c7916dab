/** Shared wording for the errors, warnings and alerts about a cluster that has lost its quorum. */
import { HOUR_MS } from '../../base/index.js'

/** Details about a loss of quorum, as seen by this node. */
export interface QuorumLoss {
  /** Names of the voters that this node is not connected to. */
  absent: readonly string[]
  /**
   * Time left, in milliseconds, during which this node still serves reads to users and tokens. The
   * node's owner can always read.
   */
  readersLeftMs: number
  /**
   * True if the cluster was recovered without this node, which means that its quorum will never
   * return.
   */
  isSuperseded?: boolean
}

/** Hint that explains how a node can rejoin after its cluster was recovered without it. */
export const SUPERSEDED_HINT =
  'see how to rejoin the drive without losing the newer files on this machine: dps-node recover'

/** Hint for a node that can't continue by itself. */
export const RECOVER_HINT = 'see how to get the drive back: dps-node recover'

/**
 * Builds the message and hint for a loss of quorum. The message extends `headline` with which
 * machines are offline and who can still read, and the hint explains how to recover.
 *
 * @param loss details about the loss, or undefined if they are unknown
 */
export function explainNoQuorum(
  headline: string,
  loss?: QuorumLoss,
): { message: string; hint: string } {
  if (loss?.isSuperseded) {
    const message = `${headline}. Another machine has taken over the drive. ${readersText(loss)}`
    return { message, hint: SUPERSEDED_HINT }
  }
  if (loss === undefined || loss.absent.length === 0) {
    const hint =
      'start the machines that are offline; to list them, run: dps-node cluster status; if they are all running, see: dps-node recover'
    return { message: loss ? `${headline}. ${readersText(loss)}` : headline, hint }
  }
  const names = loss.absent.join(' and ')
  // A title may stand for several disks, as in "2 disks on nas".
  const [areDisks, isOne] = [/^(a disk|\d+ disks) on /.test(names), !/^\d+ disks on /.test(names)]
  const [is, it, them] =
    isOne && loss.absent.length === 1 ? ['is', 'it', 'it'] : ['are', 'they', 'them']
  return {
    message: `${headline}. ${names} ${is} offline. ${readersText(loss)}`,
    hint: `${areDisks ? 'reconnect' : 'start'} ${names}, and the drive will resume automatically. If ${it} ${is} permanently lost, see what you would lose by continuing without ${them}: dps-node recover`,
  }
}

function readersText({ readersLeftMs }: QuorumLoss): string {
  if (readersLeftMs <= 0) return 'Only the owner of this machine can still read files'
  const hours = Math.floor(readersLeftMs / HOUR_MS)
  const left = hours < 2 ? 'within two hours' : `in about ${hours} hours`
  return `Users can still read files, but ${left} access will be limited to the owner of this machine`
}
