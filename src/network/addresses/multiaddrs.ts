/** Parses and formats multiaddrs and peer ids. */
import type { PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { DpsError } from '../../base/index.js'

/**
 * Parses a multiaddr.
 *
 * @throws DpsError INVALID_ARGUMENT with an example address if the text is malformed
 */
export function parseMultiaddr(text: string): Multiaddr {
  try {
    return multiaddr(text)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${text} is not a multiaddr`, {
      cause,
      hint: 'a multiaddr looks like /ip4/192.168.1.5/tcp/4101/p2p/12D3KooW…',
    })
  }
}

/**
 * Parses a peer id.
 *
 * @throws DpsError INVALID_ARGUMENT with an example id if the text is malformed
 */
export function parsePeerId(text: string): PeerId {
  try {
    return peerIdFromString(text)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', `${text} is not a peer id`, {
      cause,
      hint: 'a peer id looks like 12D3KooW…, an address like /ip4/192.168.1.5/tcp/4101',
    })
  }
}

/** Checks whether the text is a valid peer id in its canonical form. */
export function isPeerId(text: string): boolean {
  try {
    return peerIdFromString(text).toString() === text
  } catch {
    return false
  }
}

/** Returns the last peer id in a multiaddr, or undefined if it contains none. */
export function peerIdOf(addr: Multiaddr | undefined): string | undefined {
  return addr?.getComponents().findLast(({ name }) => name === 'p2p')?.value
}

/** Formats a multiaddr without its trailing `/p2p/<peer id>` component. */
export function withoutPeer(addr: Multiaddr): string {
  return addr.toString().replace(/\/p2p\/[^/]+$/, '')
}

/** Appends a `/p2p/<peer id>` component to a multiaddr. */
export function withPeer(addr: string, peerId: string): string {
  return `${addr}/p2p/${peerId}`
}

/** Checks whether a multiaddr leads through a relay. */
export function isRelayed(addr: Multiaddr): boolean {
  return addr.getComponents().some(({ name }) => name === 'p2p-circuit')
}
