/**
 * Resolves a named ticket to its newest version, through the node or a temporary peer. This is a
 * separate file so that only commands that are given such a ticket pay for loading it.
 */
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { DpsError, joinLabel, splitLabel, toDpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { TemporaryPeer } from '../../ephemeral-peer/index.js'
import {
  type CopyOrder,
  decodeOrderOf,
  endOfName,
  type NameResolution,
  type PublicationName,
  SeenNames,
} from '../../publishing/index.js'
import { humanTime, localTime, shown } from '../output/format.js'
import type { CommandContext } from './context.js'
import { ticketNeedsTemporaryPeer } from './fetching.js'
import type { NamedTarget, Target } from './target.js'
import { startFetcher } from './temporary-peer.js'

/** One version of a name. */
export interface NameVersion extends Pick<NameResolution, 'publisher' | 'older'> {
  order: CopyOrder
  /** The version as a plain ticket's target. */
  target: Target
  /** Whether the node or a peer has said that it knows this version. */
  isOffered: boolean
}

/** Resolves one named ticket, as often as a command needs it. */
export class NameReader {
  /** The peer that resolves the name, and should fetch it. Undefined if the node does both. */
  readonly peer: TemporaryPeer | undefined
  readonly #context: CommandContext
  readonly #target: NamedTarget
  readonly #name: PublicationName
  readonly #seen: SeenNames
  /** The last result, which applies even if it could not be saved. */
  #last: CopyOrder | undefined

  /** Starts a temporary peer if there is no node to ask. It is stopped when the command finishes. */
  static async open(context: CommandContext, target: NamedTarget): Promise<NameReader> {
    const needsPeer = await ticketNeedsTemporaryPeer(context)
    const peer = needsPeer ? await startFetcher(context, target) : undefined
    return new NameReader(context, target, peer)
  }

  private constructor(context: CommandContext, target: NamedTarget, peer?: TemporaryPeer) {
    this.peer = peer
    this.#context = context
    this.#target = target
    this.#name = { publisher: target.publisher.peerId, label: joinLabel(target) }
    // The node remembers names too, but it may be stopped when the user next asks.
    this.#seen = new SeenNames(join(stateFolder(context), 'seen-names'))
  }

  /**
   * Finds the newest version, which is never older than one that this user has seen before.
   *
   * @throws NOT_FOUND if the name has ended, or if no peer knows it
   */
  async newest(): Promise<NameVersion> {
    const context = this.#context
    const { label, secret: _, ...ticket } = this.#target
    context.progress.waiting(`looking for the newest version of ${shown(label)}`)
    const known = this.#last ?? (await this.#seen.newest(this.#name))
    const { order, publisher, peerIds, older } = await this.#resolve(known)
    this.#last = order
    context.progress.clear()
    if (order === undefined) throw this.#unknown(publisher)
    await this.#seen.note(this.#name, order).catch((error) => {
      const { message } = toDpsError(error)
      context.noteAsIs(`note: could not remember this version to detect a rollback: ${message}`)
    })
    const end = endOfName(order, Date.now())
    if (end !== undefined) throw this.#ended(end, order, publisher)
    if (known !== undefined) noteReusedNumber(context, order, known)
    const cid = formatCid(order.cid)
    const target = {
      ...ticket,
      cid,
      ref: [cid, ...ticket.names].join('/'),
      versionOf: label,
      isIntroduced: this.peer === undefined,
    }
    return { order, publisher, target, older, isOffered: peerIds.length > 0 }
  }

  async #resolve(known: CopyOrder | undefined): Promise<NameResolution> {
    const { signal, settings } = this.#context
    const { timeoutMs } = settings.get
    const peers = [this.#target.publisher, ...(this.#target.holders ?? [])]
    if (this.peer)
      return await this.peer.resolveName(this.#name, {
        peers,
        remembered: known,
        timeoutMs,
        signal,
      })
    const { client } = await this.#context.node()
    const name = { ...this.#name, ...splitLabel(this.#name.label) }
    const request = { ...name, peers, timeoutMs, ...(known && { knownOrder: known.bytes }) }
    const found = await client.node.resolveName(request, { signal, timeoutMs: timeoutMs + CALL_MS })
    return {
      order: found.order.length > 0 ? decodeOrderOf(this.#name, found.order) : undefined,
      publisher: found.publisherState || 'unreachable',
      peerIds: found.peerIds,
      ...(found.olderOrder.length > 0 && {
        older: { order: decodeOrderOf(this.#name, found.olderOrder), peers: found.olderPeers },
      }),
    }
  }

  #unknown(state: NameResolution['publisher']): DpsError {
    const { label, publisher } = this.#target
    const isSilent = state === 'unreachable'
    const what = isSilent
      ? `is not responding at ${publisher.addrs.join(', ') || 'any address'}`
      : 'does not know it'
    const tried = this.peer && isSilent ? `. Also tried: ${this.peer.host.describeSearch()}` : ''
    const message = `found no version of ${shown(label)}: its publisher ${what}, and no other peer has one${tried}`
    const hint = isSilent
      ? "check that the publisher's node is running, or specify a peer that follows the name with: --bootstrap MULTIADDR"
      : 'ask the publisher to publish it again'
    return new DpsError('NOT_FOUND', message, { hint })
  }

  #ended(end: 'removed' | 'expired', order: CopyOrder, state: NameResolution['publisher']) {
    const why =
      end === 'removed'
        ? 'its publisher removed it'
        : `it expired at ${localTime(order.expiresAtMs)}`
    const hint =
      end === 'expired' && state === 'unreachable'
        ? 'the publisher could not be reached; unless it has extended the name, ask it for a new ticket'
        : 'ask the publisher for a new ticket'
    return new DpsError('NOT_FOUND', `${shown(this.#target.label)} has ended: ${why}`, { hint })
  }
}

/** Explains a version number that would otherwise look like a rollback. */
function noteReusedNumber(context: CommandContext, order: CopyOrder, seen: CopyOrder): void {
  const [now = 0, before = 0] = [order.version, seen.version]
  if (now === 0 || now > before || (now === before && order.cid.equals(seen.cid))) return
  context.noteAsIs(
    `note: this version ${now} replaces the version ${before} that was seen earlier; the publisher has reused the number, perhaps because it was restored from a backup`,
  )
}

/** How much longer than the search itself the call to the node may take. */
const CALL_MS = 30_000

/** Returns the folder for what the command line remembers without a data directory. */
export function stateFolder({ io: { env } }: CommandContext): string {
  const base = [env.XDG_STATE_HOME, env.LOCALAPPDATA].find((path) => path && isAbsolute(path))
  return join(base ?? join(env.HOME || homedir(), '.local', 'state'), 'dps-node')
}

/** Describes a version and its age, for example `version 3 of blog, published 2h 10m ago`. */
export function describeVersion({ order }: Pick<NameVersion, 'order'>): string {
  const { version, publishedAtMs = 0 } = order
  const { label } = splitLabel(order.label)
  const ageMs = Date.now() - publishedAtMs
  // Two clocks are never exactly the same.
  const age =
    ageMs > -CLOCK_ERROR_MS
      ? `${humanTime(Math.max(0, ageMs))} ago`
      : "in the future by this machine's clock"
  const isDate = publishedAtMs > 0 && publishedAtMs < DATE_MS_MAX
  const when = isDate ? `, published ${age} (${localTime(publishedAtMs)})` : ''
  return `version ${version} of ${shown(label)}${when}`
}

const CLOCK_ERROR_MS = 60_000
/** The end of the year 9999. The publisher chooses the time, which may be no valid date. */
const DATE_MS_MAX = Date.UTC(10_000, 0)

/** Returns the description of a version for `--json`. */
export function versionJson({ order, publisher }: NameVersion) {
  const { version, sequence, publishedAtMs = 0 } = order
  return {
    label: splitLabel(order.label).label,
    publisher: order.publisher,
    version,
    sequence,
    publishedAtMs,
    ageMs: Math.max(0, Date.now() - publishedAtMs),
    isPublisherReached: publisher !== 'unreachable',
  }
}

/** Tells the user if the publisher has not confirmed that a version is the newest. */
export function noteUnconfirmed(context: CommandContext, version: NameVersion): void {
  const { order, publisher, isOffered } = version
  if (publisher === 'current') return
  const what =
    publisher === 'stale'
      ? `the publisher does not know version ${order.version}, perhaps because it was restored from a backup`
      : 'could not reach the publisher, so there may be a newer version'
  const source = isOffered
    ? ''
    : `; no peer offers version ${order.version}, which was seen earlier`
  context.noteAsIs(`note: ${what}${source}`)
}

/**
 * Resolves a named ticket for a command other than `get`, and tells the user which version it is.
 *
 * @returns the version, and the temporary peer that has resolved it, if any
 * @throws the errors of {@link NameReader.newest}
 */
export async function resolveNamed(context: CommandContext, named: NamedTarget) {
  const reader = await NameReader.open(context, named)
  const version = await reader.newest()
  noteUnconfirmed(context, version)
  context.noteAsIs(`note: this is ${describeVersion(version)}`)
  return { version, peer: reader.peer }
}
