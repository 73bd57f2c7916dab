/**
 * Encodes and decodes tickets. See `protos/dps/ticket/v1/ticket.proto`.
 *
 * This is a separate file so that only commands that print or accept a ticket pay for loading it.
 */
import { isIP } from 'node:net'
import { multiaddr } from '@multiformats/multiaddr'
import { base58btc } from 'multiformats/bases/base58'
import { CID } from 'multiformats/cid'
import * as Multihash from 'multiformats/hashes/digest'
import { joinLabel, splitLabel, wireBytes } from '../../base/index.js'
import { formatCid, parseCid, sha256 } from '../../content/index.js'
import { isLoopback, relayIn } from '../../parsing/index.js'
import { TicketHolder, TicketMessage } from '../../wire/ticket/ticket.js'
import { usageError } from '../output/errors.js'
import { TICKET_PREFIX, type Ticket, type TicketPeer } from './ticket.js'

const CHECKSUM_BYTES = 4
const ADDRS_MAX = 8
/**
 * Maximum number of addresses written into a ticket. More would lengthen the ticket for little
 * benefit.
 */
const PRINTED_ADDRS_MAX = 4
/**
 * Maximum length of a ticket, in characters. It is limited because decoding base58 takes quadratic
 * time.
 */
const CHARACTERS_MAX = 4096
/** Maximum number of holders, and of addresses of each, that a ticket makes its reader dial. */
const HOLDERS_MAX = 4
const HOLDER_ADDRS_MAX = 4
const PRINTED_HOLDER_ADDRS_MAX = 2
/** Maximum total size, in bytes, of the holders in a ticket. It adds about 300 characters. */
const HOLDERS_BYTES_MAX = 220
/** Maximum number of the publisher's relays in a ticket. Each adds about 70 characters. */
const PRINTED_RELAYS_MAX = 2
/** Matches the direct multiaddrs that may be dialed from a ticket: TCP and QUIC addresses. */
const DIRECT_ADDR = /^\/(ip[46]|dns[46]?)\/[^/]+\/(tcp\/\d+|udp\/\d+\/quic-v1)$/

/**
 * Encodes a ticket as text, keeping only the most useful addresses, and as many holders as leave it
 * short. The given addresses may end with a peer id.
 */
export function formatTicket(ticket: Ticket): string {
  const { cid, label, secret, name, publisher, holders = [] } = ticket
  const fields = {
    // A named ticket has no CID, so that no reader can mistake an old version for the newest.
    ...(label ? { label: joinLabel({ label, secret }) } : { cid: wireBytes(parseCid(cid).bytes) }),
    name,
    ...encodePeer(publisher.peerId, [
      ...usefulAddrs(publisher.addrs),
      ...relayedAddrs(publisher.addrs),
    ]),
  }
  const textWith = (holders: TicketHolder[]) => {
    const message = TicketMessage.encode({ ...fields, holders })
    return base58btc.baseEncode(Buffer.concat([message, checksumOf(message)]))
  }
  const text = textWith(printedHolders(holders))
  return TICKET_PREFIX + (text.length > CHARACTERS_MAX ? textWith([]) : text)
}

/** Encodes the holders that fit. A holder chooses its own addresses, which may be long. */
function printedHolders(holders: readonly TicketPeer[]): TicketHolder[] {
  let leftBytes = HOLDERS_BYTES_MAX
  const printed: TicketHolder[] = []
  for (const { peerId, addrs } of holders) {
    // The first address is the one that has worked for the publisher.
    const best = [
      ...new Set([
        ...usefulAddrs(addrs.slice(0, 1)),
        ...relayedAddrs(addrs),
        ...usefulAddrs(addrs),
      ]),
    ]
    const holder = encodePeer(peerId, best.slice(0, PRINTED_HOLDER_ADDRS_MAX))
    const { length } = TicketHolder.encode(holder)
    if (best.length === 0 || length > leftBytes) continue
    leftBytes -= length
    printed.push(holder)
  }
  return printed.slice(0, HOLDERS_MAX)
}

function encodePeer(peerId: string, addrs: readonly string[]): TicketHolder {
  return {
    peerId: wireBytes(base58btc.baseDecode(peerId)),
    addrs: addrs.map((addr) => wireBytes(multiaddr(addr).bytes)),
  }
}

/**
 * Parses an untrusted ticket, dropping addresses of unsupported kinds and unusable holders.
 *
 * @throws INVALID_ARGUMENT if the ticket is truncated or malformed
 */
export function parseTicket(text: string): Ticket {
  // Email clients and terminals wrap long lines.
  const encoded = text.slice(TICKET_PREFIX.length).replace(/\s/g, '')
  const ticket = encoded.length > CHARACTERS_MAX ? undefined : attempt(() => decode(encoded))
  if (ticket !== undefined) return ticket
  throw usageError('the ticket is incomplete or mistyped', 'copy the whole ticket again')
}

function decode(encoded: string): Ticket | undefined {
  const bytes = base58btc.baseDecode(encoded)
  const message = bytes.subarray(0, -CHECKSUM_BYTES)
  if (Buffer.compare(checksumOf(message), bytes.subarray(message.length)) !== 0) return undefined
  const wire = TicketMessage.decode(message, { limits: { addrs: ADDRS_MAX } })
  const { cid, name } = wire
  const { label, secret } = splitLabel(wire.label)
  const publisher = decodePeer(wire)
  const seen = new Set([publisher.peerId])
  const holders = wire.holders.slice(0, HOLDERS_MAX).flatMap(({ peerId, addrs }) => {
    const holder = attempt(() => decodePeer({ peerId, addrs: addrs.slice(0, HOLDER_ADDRS_MAX) }))
    if (holder === undefined || holder.addrs.length === 0 || seen.has(holder.peerId)) return []
    seen.add(holder.peerId)
    return [holder]
  })
  return {
    ...(label ? { cid: '', label } : { cid: formatCid(parseCid(CID.decode(cid).toString())) }),
    ...(secret && { secret }),
    name,
    publisher,
    ...(holders.length > 0 && { holders }),
  }
}

function decodePeer({ peerId, addrs }: TicketHolder): TicketPeer {
  const texts = addrs.map((addr) => attempt(() => multiaddr(addr).toString()) ?? '')
  return {
    peerId: base58btc.baseEncode(Multihash.decode(peerId).bytes),
    addrs: texts.filter((addr) => DIRECT_ADDR.test(addr) || relayIn(addr)),
  }
}

/**
 * Returns the addresses that another machine can most likely reach, without the peer id. Loopback
 * addresses are used only if there are no others.
 */
export function usefulAddrs(addrs: readonly string[]): string[] {
  const direct = addrs
    .map((addr) => addr.replace(/\/p2p\/\w+$/, ''))
    .filter((addr) => DIRECT_ADDR.test(addr) && !/^fe[89ab]\w:/i.test(hostOf(addr)))
  const remote = direct.filter((addr) => !isLoopback(hostOf(addr)))
  const ranked = [...new Set(remote.length > 0 ? remote : direct)].sort((a, b) => rank(a) - rank(b))
  return ranked.slice(0, PRINTED_ADDRS_MAX)
}

/** Returns a peer's addresses at its newest relays, without its peer id. */
function relayedAddrs(addrs: readonly string[]): string[] {
  const relayed = addrs.filter(relayIn).map((addr) => addr.replace(/\/p2p\/\w+$/, ''))
  return [...new Set(relayed)].slice(-PRINTED_RELAYS_MAX)
}

/**
 * Ranks an address for inclusion in a ticket, lowest first. Docker bridges (172.17 and up) rank
 * late because a machine may have dozens of them, and QUIC ranks last because not every peer can
 * dial it.
 */
function rank(addr: string): number {
  if (!addr.includes('/tcp/')) return 3
  if (/^172\.(1[7-9]|2\d|3[01])\.\d+\.1$/.test(hostOf(addr))) return 2
  return isIP(hostOf(addr)) === 6 ? 1 : 0
}

function hostOf(addr: string): string {
  return addr.split('/')[2]!
}

function checksumOf(message: Uint8Array): Uint8Array {
  return sha256(message).subarray(0, CHECKSUM_BYTES)
}

function attempt<T>(parse: () => T): T | undefined {
  try {
    return parse()
  } catch {
    return undefined
  }
}
