/** Makes the 24 words of a vault. The terminal and the browser both run this code, so it imports nothing of the node. */
import { bech32 } from '@scure/base'
import { generateMnemonic, mnemonicToEntropy } from '@scure/bip39'
import { wordlist } from '@scure/bip39/wordlists/english.js'

const KEY_BITS = 256
const ASKED_WORDS = 3

/** Makes a random 256-bit key, and returns it as 24 English words with spaces between them (BIP 39). */
export function newWords(): string {
  return generateMnemonic(wordlist, KEY_BITS)
}

/** A key of 32 bytes as an X25519 identity of age (https://age-encryption.org/v1). */
export function identityOf(secret: Uint8Array): string {
  return bech32.encodeFromBytes('AGE-SECRET-KEY-', secret).toUpperCase()
}

/** The public key of words from {@link newWords}, as an age recipient: `age1…`. */
export async function recipientOfNew(words: string): Promise<string> {
  const { identityToRecipient } = await import('./age.js')
  return identityToRecipient(identityOf(mnemonicToEntropy(words, wordlist)))
}

/** The positions, from 0, of the words that a person must repeat: a random one of each third. */
export function askedPositions(words: readonly string[]): number[] {
  const share = words.length / ASKED_WORDS
  return Array.from({ length: ASKED_WORDS }, (_, at) => Math.floor((at + Math.random()) * share))
}
