/** People write a key down as 24 words. https://github.com/bitcoin/bips/blob/master/bip-0039.mediawiki */
import { entropyToMnemonic, mnemonicToEntropy } from '@scure/bip39'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { DpsError } from '../../base/index.js'
import { HistoryKey } from '../../chain/index.js'

const WORDS = 24

export function wordsOfKey({ secret }: Pick<HistoryKey, 'secret'>): string {
  return entropyToMnemonic(secret, wordlist)
}

/** @throws INVALID_ARGUMENT */
export function keyOfWords(words: string): HistoryKey {
  return new HistoryKey(secretOfWords(words))
}

/**
 * Case doesn't matter, nor do numbers and punctuation between the words.
 *
 * @throws INVALID_ARGUMENT, which says where the mistake is if that is known. It never contains a word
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
