/**
 * Generates the 24 recovery words of a vault. This code runs both in the terminal and in the
 * browser, so it must not import any other part of the node.
 */
import { bech32 } from '@scure/base'
import { generateMnemonic, mnemonicToEntropy } from '@scure/bip39'
import { wordlist } from '@scure/bip39/wordlists/english.js'

const KEY_BITS = 256
const ASKED_WORDS = 3

/** Generates a random 256-bit key, and returns it as 24 space-separated English words (BIP 39). */
export function newWords(): string {
  return generateMnemonic(wordlist, KEY_BITS)
}

/** Encodes a 32-byte key as an age X25519 identity (https://age-encryption.org/v1). */
export function identityOf(secret: Uint8Array): string {
  return bech32.encodeFromBytes('AGE-SECRET-KEY-', secret).toUpperCase()
}

/**
 * Derives the public key from words that {@link newWords} generated, and returns it as an age
 * recipient: `age1…`.
 */
export async function recipientOfNew(words: string): Promise<string> {
  const { identityToRecipient } = await import('./age.js')
  return identityToRecipient(identityOf(mnemonicToEntropy(words, wordlist)))
}

/**
 * Chooses the recovery words that the user must enter to confirm that they were written down: one
 * random word from each third of the list. Returns their zero-based positions.
 */
export function askedPositions(words: readonly string[]): number[] {
  const share = words.length / ASKED_WORDS
  return Array.from({ length: ASKED_WORDS }, (_, at) => Math.floor((at + Math.random()) * share))
}
