/**
 * Arithmetic in the DHT's key space: computes the position of a key and finds the peers closest to
 * it.
 */
import { createHash } from 'node:crypto'
import { base32 } from 'multiformats/bases/base32'
import { CODE_SHA256, DIGEST_BYTES, discoveryKey } from '../../content/index.js'

/** A CID to announce. */
export interface ProvideKey {
  /** The CID's own multihash, which must never be sent to a peer. */
  multihash: Uint8Array
  /** The text form of `multihash`, which identifies it in the announcement schedule. */
  text: string
  /** The key of its provider records. See {@link dhtKeyOf}. */
  dhtKey: Uint8Array
  /** The position of `dhtKey` in the key space. */
  kadId: Uint8Array
}

export interface KadPeer {
  peerId: string
  kadId: Uint8Array
}

/**
 * Returns the position of a key or peer id in the DHT key space, which is the sha2-256 hash of its
 * multihash.
 */
export function kadIdOf(multihash: Uint8Array): Uint8Array {
  return createHash('sha256').update(multihash).digest()
}

/**
 * Returns the key under which a CID's multihash is found in the DHT: its discovery key, in the form of
 * a sha2-256 multihash, because kad-dht accepts no other.
 */
export function dhtKeyOf(multihash: Uint8Array): Uint8Array {
  return Uint8Array.of(
    CODE_SHA256,
    DIGEST_BYTES,
    ...discoveryKey(multihash.subarray(-DIGEST_BYTES)),
  )
}

/** Encodes a multihash in base32, the form in which it appears in database keys. */
export function textOf(multihash: Uint8Array): string {
  return base32.baseEncode(multihash)
}

/** Builds a {@link ProvideKey} from the base32 text of a multihash. */
export function provideKey(text: string): ProvideKey {
  const multihash = base32.baseDecode(text)
  const dhtKey = dhtKeyOf(multihash)
  return { multihash, text, dhtKey, kadId: kadIdOf(dhtKey) }
}

/** Returns the number of leading bits that `a` and `b` have in common. */
export function commonPrefixBits(a: Uint8Array, b: Uint8Array): number {
  for (let at = 0; at < a.length; at++) {
    const difference = (a[at] ?? 0) ^ (b[at] ?? 0)
    if (difference !== 0) return at * 8 + Math.clz32(difference) - 24
  }
  return a.length * 8
}

/**
 * Finds how many of the sorted keys, beginning at `start`, can share the result of one DHT query.
 * `closest` is that result: the `k` peers closest to the first key.
 *
 * If there are fewer than `k` peers, they are the whole swarm and serve all keys. Otherwise, take
 * the shortest prefix that the first key shares with one of the peers. Every peer that shares a
 * longer prefix with the first key is in `closest`, so `closest` serves every key that shares this
 * longer prefix.
 *
 * @returns the index after the last key that can share the result
 */
export function regionEnd(
  keys: readonly ProvideKey[],
  start: number,
  closest: readonly KadPeer[],
  k: number,
): number {
  const first = keys[start]
  if (first === undefined || closest.length < k) return keys.length
  const shared = Math.min(...closest.map(({ kadId }) => commonPrefixBits(first.kadId, kadId)))
  let end = start + 1
  for (; end < keys.length; end++) {
    const key = keys[end]
    if (key === undefined || commonPrefixBits(first.kadId, key.kadId) <= shared) break
  }
  return end
}

/** Returns the `k` peers that are closest to `kadId` by XOR distance. */
export function nearest(kadId: Uint8Array, peers: readonly KadPeer[], k: number): KadPeer[] {
  if (peers.length <= k) return [...peers]
  return [...peers].sort((a, b) => compareDistance(kadId, a.kadId, b.kadId)).slice(0, k)
}

function compareDistance(to: Uint8Array, a: Uint8Array, b: Uint8Array): number {
  for (let at = 0; at < to.length; at++) {
    const here = to[at] ?? 0
    const difference = ((a[at] ?? 0) ^ here) - ((b[at] ?? 0) ^ here)
    if (difference !== 0) return difference
  }
  return 0
}
