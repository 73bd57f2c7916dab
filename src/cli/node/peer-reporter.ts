/**
 * Tells the user which peers connect and leave, and why a bootstrap address doesn't respond.
 *
 * The reporter compares the node's connections with what it has said so far, instead of printing
 * each event. It can therefore postpone or combine lines, and still end up at the truth.
 */
import { MINUTE_MS } from '../../base/index.js'
import type { SwarmState } from '../../node/index.js'
import { relayIn, relayName } from '../../parsing/index.js'
import { isDiskName } from '../api/node-names.js'
import { count, peerPrefixes, shown } from '../output/format.js'

/** Maximum number of lines about individual peers in one report. More changes are summarized. */
const PEERS_LISTED_MAX = 4
/** Number of lines about peers that can be printed in a row. After that, one is added per minute. */
const BURST_LINES = 20
/**
 * A peer that changes this often, without a pause of {@link STABLE_MS}, is flapping. It is reported
 * again after such a pause.
 */
const FLAPPING_CHANGES = 6
const STABLE_MS = 5 * MINUTE_MS

interface Peer {
  label: string
  /** Where the peer is, such as `at /ip4/192.168.1.5/tcp/4101`. */
  place: string
  isConnected: boolean
  /** What the user was last told about the peer. */
  said: 'connected' | 'absent' | 'flapping'
  /** Number of changes since the peer was last stable. */
  changes: number
  changedAtMs: number
}

/** Turns successive states of a node's connections into lines for the user. */
export class PeerReporter {
  readonly #peers = new Map<string, Peer>()
  /** Peers that had not identified themselves at the last report. */
  #unidentified = new Set<string>()
  /** For each failing address, the errors that were reported and when it last failed. */
  readonly #outages = new Map<string, { errors: Set<string>; failedAtMs: number }>()
  #budgetLines = BURST_LINES
  #reportedAtMs = 0

  /**
   * Returns the lines to print for the current state, which are usually none.
   *
   * @param nowMs the time on a monotonic clock
   */
  report({ peers, wanted }: SwarmState, nowMs: number): string[] {
    const earnedLines = (nowMs - this.#reportedAtMs) / MINUTE_MS
    this.#budgetLines = Math.min(BURST_LINES, this.#budgetLines + earnedLines)
    this.#reportedAtMs = nowMs
    this.#observe(peers, nowMs)
    const lines = this.#budgetLines < 1 ? [] : this.#describeChanges()
    this.#budgetLines -= lines.length
    for (const { target, error } of wanted) {
      const { errors = new Set<string>(), failedAtMs = 0 } = this.#outages.get(target) ?? {}
      if (error !== undefined) {
        if (!errors.has(error)) lines.push(`warning: ${shown(error)}; still trying`)
        this.#outages.set(target, { errors: errors.add(error), failedAtMs: nowMs })
      } else if (nowMs - failedAtMs >= STABLE_MS) this.#outages.delete(target)
    }
    return lines
  }

  #observe(peers: SwarmState['peers'], nowMs: number): void {
    const waited = this.#unidentified
    this.#unidentified = new Set(peers.flatMap(({ peerId, agent }) => (agent ? [] : peerId)))
    const connected = new Set(peers.map(({ peerId }) => peerId))
    for (const { peerId, name, agent, addr, direction } of peers) {
      // Wait one round for the name of a new peer.
      if (!this.#peers.has(peerId) && !agent && !waited.has(peerId)) continue
      if (isDiskName(name ?? '')) continue
      const id = peerPrefixes([peerId])(peerId)
      this.#peers.set(peerId, {
        isConnected: false,
        said: 'absent',
        changes: 0,
        changedAtMs: nowMs,
        ...this.#peers.get(peerId),
        label: name === undefined ? id : `${id} (${shown(name)})`,
        place: shown(placeOf({ peerId, addr, direction })),
      })
    }
    for (const [peerId, peer] of this.#peers) {
      if (peer.isConnected !== connected.has(peerId)) {
        peer.isConnected = !peer.isConnected
        peer.changes++
        peer.changedAtMs = nowMs
      } else if (nowMs - peer.changedAtMs >= STABLE_MS) {
        peer.changes = 0
        if (!peer.isConnected && peer.said === 'absent') this.#peers.delete(peerId)
      }
    }
  }

  #describeChanges(): string[] {
    const changed = [...this.#peers.values()].filter((peer) => peer.said !== stateOf(peer))
    for (const peer of changed) peer.said = stateOf(peer)
    if (changed.length <= Math.min(PEERS_LISTED_MAX, this.#budgetLines)) return changed.map(lineOf)
    const joined = changed.filter(({ isConnected }) => isConnected).length
    const parts = [
      joined > 0 && `${count(joined, 'peer')} connected`,
      joined < changed.length && `${count(changed.length - joined, 'peer')} left`,
    ]
    return [parts.filter(Boolean).join(', and ')]
  }
}

function placeOf({ peerId, addr, direction }: SwarmState['peers'][number]): string {
  const relay = relayIn(addr)
  if (relay !== undefined) return `through ${relayName(relay)}`
  // The port of an incoming connection is temporary, and useless for --bootstrap.
  if (direction === 'inbound') return `from ${addr.split('/')[2]}`
  return `at ${addr.replace(`/p2p/${peerId}`, '')}`
}

function stateOf({ changes, isConnected }: Peer): Peer['said'] {
  if (changes >= FLAPPING_CHANGES) return 'flapping'
  return isConnected ? 'connected' : 'absent'
}

function lineOf({ label, place, said }: Peer): string {
  if (said === 'connected') return `Peer ${label} connected ${place}`
  if (said === 'absent') return `Peer ${label} left`
  return `Peer ${label} keeps connecting and leaving, and will be reported when that stops`
}
