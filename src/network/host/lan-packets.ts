/**
 * Encodes and decodes the mDNS packets that peers use to find each other. They follow libp2p's
 * specification with our own service name:
 * https://github.com/libp2p/specs/blob/master/discovery/mdns.md
 */
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import dnsPacket from 'dns-packet'
import { isPeerId, peerIdOf, withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'

/** The mDNS service name, which only nodes of this program use. */
const MDNS_SERVICE = '_dps._udp.local'
const SERVICE_LABEL = Buffer.from('_dps')
const ADDR_PREFIX = 'dnsaddr='
/**
 * Maximum number of addresses in a response, chosen so that it fits in the minimum IPv6 MTU of 1280
 * bytes.
 */
const SENT_ADDRS_MAX = 7
/** Maximum sizes of an mDNS packet (RFC 6762, section 17) and of one string in a TXT record. */
const PACKET_BYTES_MAX = 9000
const STRING_BYTES_MAX = 255
const TTL_SECONDS = 120

export type LanPacket = { kind: 'query' } | { kind: 'response'; peerId: string; addrs: Multiaddr[] }

/** Encodes an mDNS query that asks for all nodes on the local network. */
export function encodeLanQuery(): Buffer {
  return dnsPacket.encode({ type: 'query', questions: [{ name: MDNS_SERVICE, type: 'PTR' }] })
}

/**
 * Encodes the mDNS response that advertises a peer. Addresses that don't fit in the packet are
 * omitted.
 *
 * @param addrs multiaddrs without the peer id, the most useful one first
 */
export function encodeLanResponse(peerId: string, addrs: readonly string[]): Buffer {
  const instance = `${peerId}.${MDNS_SERVICE}`
  const data = addrs
    .map((addr) => ADDR_PREFIX + withPeer(addr, peerId))
    .filter((text) => Buffer.byteLength(text) <= STRING_BYTES_MAX)
    .slice(0, SENT_ADDRS_MAX)
  return dnsPacket.encode({
    type: 'response',
    flags: dnsPacket.AUTHORITATIVE_ANSWER,
    answers: [
      { name: MDNS_SERVICE, type: 'PTR', ttl: TTL_SECONDS, data: instance },
      { name: instance, type: 'TXT', ttl: TTL_SECONDS, data },
    ],
  })
}

/**
 * Decodes an mDNS query or response. Returns undefined if the packet is malformed or belongs to
 * another service. The returned addresses do not include the peer id.
 */
export function decodeLanPacket(bytes: Buffer): LanPacket | undefined {
  // Most mDNS traffic is about printers and speakers, and needn't be parsed.
  if (bytes.length > PACKET_BYTES_MAX || !bytes.includes(SERVICE_LABEL)) return undefined
  try {
    const { type, questions = [], answers = [], additionals = [] } = dnsPacket.decode(bytes)
    const isOurs = ({ name }: { name: string }) => name === MDNS_SERVICE
    if (type === 'query') return questions.some(isOurs) ? { kind: 'query' } : undefined
    if (!answers.some(isOurs)) return undefined
    const all = [...answers, ...additionals]
      .flatMap((record) => (record.type === 'TXT' ? [record.data].flat().map(String) : []))
      .filter((text) => text.startsWith(ADDR_PREFIX))
      .slice(0, PEER_ADDRS_MAX)
      .map((text) => multiaddr(text.slice(ADDR_PREFIX.length)))
    const peerId = peerIdOf(all[0])
    if (peerId === undefined || !isPeerId(peerId)) return undefined
    const own = all.filter((addr) => peerIdOf(addr) === peerId)
    return { kind: 'response', peerId, addrs: own.map((addr) => multiaddr(withoutPeer(addr))) }
  } catch {
    return undefined
  }
}
