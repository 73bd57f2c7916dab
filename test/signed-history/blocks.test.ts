import { describe, expect, test } from 'vitest'
import {
  type Block,
  blockHash,
  formatBlock,
  formatVerifier,
  linkProblem,
  parseBlock,
  parseNote,
  signatureProblem,
} from '../../src/signed-history/index.js'
import { blockAfter, chainOf, newSigner, SIGNERS, signedBy } from './support.js'

const first = blockAfter(undefined)

/** Returns the block, or a text that says why it is not valid. */
function check(note: string, previous: Block | undefined): Block | string {
  try {
    const { text, signatures } = parseNote(note)
    const block = parseBlock(text)
    return linkProblem(block, previous) ?? signatureProblem(block, signatures) ?? block
  } catch (error) {
    return (error as Error).message
  }
}

/** Returns the first fault of a chain with the position of its block, or undefined. */
function chainProblem(notes: readonly string[]): string | undefined {
  let previous: Block | undefined
  for (const [n, note] of notes.entries()) {
    const block = check(note, previous)
    if (typeof block === 'string') return `${n + 1}: ${block}`
    previous = block
  }
  return undefined
}

test('blocks: a block is human-readable text', () => {
  expect(formatBlock(first)).toBe(`dps-node block 1
cluster c1
height 1
previous 0000000000000000000000000000000000000000000000000000000000000000
time 2027-01-15T09:00:00.000Z
term 2
index 100
root abababababababababababababababababababababababababababababababab
files 12
folders 3
links 1
bytes 5000000000
voter ${SIGNERS[0]!.peerId}
voter ${SIGNERS[1]!.peerId}
voter ${SIGNERS[2]!.peerId}
`)
  expect(parseBlock(formatBlock(first))).toEqual(first)
  expect(blockHash(formatBlock(first))).toBe(
    '6481a554e8d3ea7a95f441861b0475d47343d5e51699af8077b988adf87bd3ca',
  )
})

test("blocks: the formats of a note and its signer's key are stable", () => {
  const { peerId } = newSigner(1)
  expect(formatVerifier(peerId)).toBe(
    '12D3KooWK99VoVxNE7XzyBwXEzW7xhK7Gpv85r9F3V3fyKSUKPH5+61b053d5+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c',
  )
  expect(signedBy('hello\n', [newSigner(1)])).toBe(`hello

— 12D3KooWK99VoVxNE7XzyBwXEzW7xhK7Gpv85r9F3V3fyKSUKPH5 YbBT1YL3LVihtloTBAguJo0tpwXhAo86oYa3y7p3R3XkNSmhJp+qi4I0m7IhemUcGBO++44k34xTV96B8tOLt8JcvQ0=
`)
})

describe('blocks: a block has exactly one text encoding', () => {
  const text = formatBlock(first)
  const cases: [string, string][] = [
    ['another title', text.replace('block 1', 'block 2')],
    ['a missing line', text.replace(/^term.*\n/m, '')],
    ['an additional line', text.replace('term', 'note x\nterm')],
    ['another order', text.replace(/^(term.*\n)(index.*\n)/m, '$2$1')],
    ['a leading zero', text.replace('files 12', 'files 012')],
    ['a number beyond 2^53', text.replace('files 12', 'files 9007199254740993')],
    ['a day that does not exist', text.replace('2027-01-15', '2027-02-30')],
    ['capital letters in a hash', text.replace('root ab', 'root AB')],
    ['no voters', text.replace(/^voter.*\n/gm, '')],
    ['a voter twice', `${text}voter ${SIGNERS[2]!.peerId}\n`],
    ['no newline at the end', text.slice(0, -1)],
    ['a space at the end of a line', text.replace('files 12', 'files 12 ')],
    ['too much text', `${text}${'voter x\n'.repeat(10_000)}`],
  ]
  test.each(cases)('%s is rejected', (_what, changed) => {
    expect(changed).not.toBe(text)
    expect(() => parseBlock(changed)).toThrow('not a block')
  })
})

test('blocks: every flipped byte is detected', () => {
  const [one, two] = chainOf(2) as [string, string]
  const previous = check(one, undefined) as Block
  expect(check(two, previous)).toEqual(blockAfter(previous))
  const bytes = Buffer.from(two)
  const accepted = Array.from(bytes.keys()).filter((at) => {
    const changed = Buffer.from(bytes)
    changed[at]! ^= 1 << (at % 7)
    return typeof check(changed.toString(), previous) !== 'string'
  })
  expect(accepted).toEqual([])
})

describe('blocks: a modified chain is detected', () => {
  const notes = chainOf(4)
  const [one, two, three, four] = notes as [string, string, string, string]
  const second = parseBlock(parseNote(two).text)
  const [a, b] = SIGNERS as [(typeof SIGNERS)[0], (typeof SIGNERS)[0]]
  const sealed = (change: Partial<Block>, signers = [a, b]) =>
    signedBy(formatBlock({ ...second, ...change }), signers)
  const cases: [string, string[], string][] = [
    ['a block is missing', [one, three, four], '2: its height is not 2'],
    ['the beginning is missing', [two, three], '1: its height is not 1'],
    ['two blocks are exchanged', [one, three, two], '2: its height is not 2'],
    [
      'a suffix was written again',
      [one, sealed({ files: 13 }), three],
      '3: it does not link to the previous block',
    ],
    ['an older state', [one, sealed({ index: 100 })], '2: it is older than'],
    ['one of three signatures', [one, sealed({}, [a])], '2: 1 of 3 voters signed it, but 2 are'],
    ['one signature twice', [one, sealed({}, [a, a])], '2: 1 of 3 voters signed it, but 2 are'],
    ['a stranger signed', [one, sealed({}, [a, newSigner(9)])], 'signed it but is not a voter'],
    ['a signature of another text', [one, two.replace('files 12', 'files 13')], 'is invalid'],
  ]
  test.each(cases)('%s', (_what, chain, problem) => {
    expect(chainProblem(chain)).toContain(problem)
  })
})
