/** People write a key down as 24 words. https://github.com/bitcoin/bips/blob/master/bip-0039.mediawiki */
import { entropyToMnemonic, mnemonicToEntropy } from '@scure/bip39'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { DpsError } from '../../base/index.js'
import { HistoryKey } from '../../chain/index.js'

const WORDS = 24

/** The secret as a BIP 39 mnemonic: 24 English words, separated by spaces. */
export function wordsOfKey({ secret }: Pick<HistoryKey, 'secret'>): string {
  return entropyToMnemonic(secret, wordlist)
}

/** The inverse of {@link wordsOfKey}. @throws INVALID_ARGUMENT as {@link secretOfWords} does */
export function keyOfWords(words: string): HistoryKey {
  return new HistoryKey(secretOfWords(words))
}

/**
 * Decodes a BIP 39 mnemonic of 24 words to 32 bytes. Ignores case, numbers and punctuation.
 *
 * @throws INVALID_ARGUMENT if the words are wrong. The message says where, if that is known, but never contains a word
 */
export function secretOfWords(text: string): Uint8Array {
  const words: string[] = text.toLowerCase().match(/\p{L}+/gu) ?? []
  const unknown = words.findIndex((word) => !wordlist.includes(word))
  if (words.length !== WORDS) throw wrongWords(`their number is ${words.length}`)
  if (unknown >= 0) throw wrongWords(`word ${unknown + 1} is misspelt`)
  try {
    return mnemonicToEntropy(words.join(' '), wordlist)
  } catch {
    throw wrongWords('one of them is wrong, or their order')
  }
}

function wrongWords(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `these are not the ${WORDS} words of a key: ${why}`, {
    hint: 'compare them with what you have written down',
  })
}
