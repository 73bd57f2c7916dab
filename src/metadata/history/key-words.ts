/**
 * Converts keys to and from the 24 words that users write down. See
 * https://github.com/bitcoin/bips/blob/master/bip-0039.mediawiki
 */
import { entropyToMnemonic, mnemonicToEntropy } from '@scure/bip39'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { DpsError } from '../../base/index.js'
import { HistoryKey } from '../../signed-history/index.js'

const WORDS = 24

/** Encodes a key's secret as a BIP 39 mnemonic of 24 English words, separated by spaces. */
export function wordsOfKey({ secret }: Pick<HistoryKey, 'secret'>): string {
  return entropyToMnemonic(secret, wordlist)
}

/**
 * Reconstructs a key from its 24 words. This is the inverse of {@link wordsOfKey}.
 *
 * @throws INVALID_ARGUMENT in the same cases as {@link secretOfWords}
 */
export function keyOfWords(words: string): HistoryKey {
  return new HistoryKey(secretOfWords(words))
}

/**
 * Decodes a 24-word BIP 39 mnemonic to 32 bytes. Ignores case, digits and punctuation.
 *
 * @throws INVALID_ARGUMENT if the words are invalid. The message gives the position of the mistake
 *   if it is known, but never includes a word
 */
export function secretOfWords(text: string): Uint8Array {
  const words: string[] = text.toLowerCase().match(/\p{L}+/gu) ?? []
  const unknown = words.findIndex((word) => !wordlist.includes(word))
  if (words.length !== WORDS) throw wrongWords(`expected ${WORDS}, but found ${words.length}`)
  if (unknown >= 0) throw wrongWords(`word ${unknown + 1} is misspelt`)
  try {
    return mnemonicToEntropy(words.join(' '), wordlist)
  } catch {
    throw wrongWords('a word is wrong or out of order')
  }
}

function wrongWords(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `the words are not valid: ${why}`, {
    hint: 'compare them with the words you wrote down',
  })
}
