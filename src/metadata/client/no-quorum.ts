/** The words with which errors, warnings and alerts explain that a cluster has no quorum. */
import { HOUR_MS } from '../../base/index.js'

/** What a node knows while it has no quorum. */
export interface QuorumLoss {
  /** The names of the voters that it is not connected to. */
  absent: readonly string[]
  /** Milliseconds for which it still lets users and tokens read. Its owner can always read. */
  readersLeftMs: number
  /** True if the cluster was recovered without this node, so that no quorum will return. */
  isSuperseded?: boolean
}

/** The way back for a node whose cluster was recovered without it. */
export const SUPERSEDED_HINT =
  'get an invitation from the machine that has the drive now, and bring the newer files of this node along: dps-node cluster join TOKEN --import-under /from-old-server'

/**
 * Adds to a headline which machines are off and who can still read, and gives the ways out.
 *
 * @param loss undefined if these facts are not known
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
    const hint = 'start the machines that are off; see which: dps-node cluster status'
    return { message: loss ? `${headline}. ${readersText(loss)}` : headline, hint }
  }
  const names = loss.absent.join(' and ')
  const [is, it, them] = loss.absent.length === 1 ? ['is', 'it', 'it'] : ['are', 'they', 'them']
  return {
    message: `${headline}. ${names} ${is} off or unreachable. ${readersText(loss)}`,
    hint: `${names.startsWith('a disk ') ? 'reconnect' : 'start'} ${names}, and the drive continues by itself. If ${it} ${is} gone for good, see what continuing without ${them} would lose: dps-node cluster recover`,
  }
}

function readersText({ readersLeftMs }: QuorumLoss): string {
  if (readersLeftMs <= 0) return 'Only the owner of this machine can still read'
  const hours = Math.floor(readersLeftMs / HOUR_MS)
  const left = hours < 2 ? 'within two hours' : `in about ${hours} hours`
  return `Users can still read, but ${left} only the owner of this machine can`
}
