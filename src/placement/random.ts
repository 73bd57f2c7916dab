/**
 * Returns a deterministic generator of random numbers from 0 to 1 (splitmix32). Adjacent keys
 * produce unrelated sequences.
 *
 * @param key the seed, an integer from 0 to 2^53
 */
export function randomOf(key: number): () => number {
  let state = (key ^ Math.imul(Math.floor(key / 2 ** 32), 0x85ebca6b)) | 0
  return () => {
    state = (state + 0x9e3779b9) | 0
    let mixed = state ^ (state >>> 16)
    mixed = Math.imul(mixed, 0x21f0aaad)
    mixed ^= mixed >>> 15
    mixed = Math.imul(mixed, 0x735a2d97)
    return ((mixed ^ (mixed >>> 15)) >>> 0) / 2 ** 32
  }
}
