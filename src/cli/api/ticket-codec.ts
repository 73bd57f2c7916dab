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
import { wireBytes } from '../../base/index.js'
import { formatCid, parseCid, sha256 } from '../../content/index.js'
import { isLoopback } from '../../parsing/index.js'
import { TicketMessage } from '../../wire/ticket/ticket.js'
import { usageError } from '../output/errors.js'
import { TICKET_PREFIX, type Ticket } from './ticket.js'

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
/** Matches the multiaddrs that may be dialed from a ticket: direct TCP and QUIC addresses. */
const DIRECT_ADDR = /^\/(ip[46]|dns[46]?)\/[^/]+\/(tcp\/\d+|udp\/\d+\/quic-v1)$/

/**
 * Encodes a ticket as text, keeping only the most useful of the publisher's addresses. The given
 * addresses may end with the publisher's peer id.
 */
export function formatTicket({ cid, label, name, publisher }: Ticket): string {
  const message = TicketMessage.encode({
    // A named ticket has no CID, so that 0.4.0 can't mistake an old version for the newest.
    ...(label ? { label } : { cid: wireBytes(parseCid(cid).bytes) }),
    name,
    peerId: wireBytes(base58btc.baseDecode(publisher.peerId)),
    addrs: usefulAddrs(publisher.addrs).map((addr) => wireBytes(multiaddr(addr).bytes)),
  })
  return TICKET_PREFIX + base58btc.baseEncode(Buffer.concat([message, checksumOf(message)]))
}

/**
 * Parses an untrusted ticket, dropping addresses of unsupported kinds.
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
  const { cid, label, name, peerId, addrs } = TicketMessage.decode(message, {
    limits: { addrs: ADDRS_MAX },
  })
  const texts = addrs.map((addr) => attempt(() => multiaddr(addr).toString()) ?? '')
  return {
    ...(label ? { cid: '', label } : { cid: formatCid(parseCid(CID.decode(cid).toString())) }),
    name,
    publisher: {
      peerId: base58btc.baseEncode(Multihash.decode(peerId).bytes),
      addrs: texts.filter((addr) => DIRECT_ADDR.test(addr)),
    },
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
