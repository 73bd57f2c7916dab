/**
 * Blocks: each one seals the metadata at one position of the log, and names the block before it. A block is a
 * short text, so that people and other programs can read and check it.
 */
import { hash } from 'node:crypto'
import { DpsError, majorityOf } from '../../base/index.js'
import type { PageName } from '../tree/page.js'
import { isSignedBy, type NoteSignature } from './note.js'

/** A history block: it seals the metadata at one position of the log. See docs/internals/formats.md#blocks. */
export interface Block {
  /** The id of the cluster. */
  readonly cluster: string
  /** The position in the chain, from 1. */
  readonly height: number
  /** The hash of the previous block, or {@link NO_BLOCK}. */
  readonly previous: BlockHash
  /** The cluster's time, in milliseconds since the epoch. */
  readonly timeMs: number
  /** The term and index of the log entry at which the state was sealed. */
  readonly term: number
  readonly index: number
  /** The root of the tree with the sealed state. */
  readonly root: PageName
  /** The numbers of files, folders and symbolic links in the sealed state. */
  readonly files: number
  readonly folders: number
  readonly links: number
  /** Total size of all contents. Equal contents count once. */
  readonly bytes: number
  /** The peer ids of the voters, sorted. More than half of them must sign the block. */
  readonly voters: readonly string[]
}

/** The sha2-256 of the block's text in hexadecimal digits. The signatures don't belong to the text. */
export type BlockHash = string

/** The `previous` of the first block. */
export const NO_BLOCK: BlockHash = '0'.repeat(64)

const TITLE = 'dps-node block 1'
const BLOCK_TEXT_MAX = 2 ** 14
const FIELDS = {
  cluster: /^[A-Za-z0-9._:-]{1,128}$/,
  height: /^[1-9]\d{0,15}$/,
  previous: /^[0-9a-f]{64}$/,
  time: /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/,
  term: /^\d{1,16}$/,
  index: /^\d{1,16}$/,
  root: /^[0-9a-f]{64}$/,
  files: /^\d{1,16}$/,
  folders: /^\d{1,16}$/,
  links: /^\d{1,16}$/,
  bytes: /^\d{1,16}$/,
}

/** The canonical text of a block, which is hashed and signed: a title, then one `name value` line for each field. */
export function formatBlock(block: Block): string {
  const { timeMs, voters, ...fields } = block
  const values: Record<string, string | number> = {
    ...fields,
    time: new Date(timeMs).toISOString(),
  }
  const lines = Object.keys(FIELDS).map((name) => `${name} ${values[name]}`)
  return [TITLE, ...lines, ...voters.map((voter) => `voter ${voter}`), ''].join('\n')
}

/**
 * Parses the text of a block. Accepts only the exact output of `formatBlock`, so a block has only one text
 * and one hash.
 *
 * @throws INVALID_ARGUMENT for any other text
 */
export function parseBlock(text: string): Block {
  if (text.length > BLOCK_TEXT_MAX) throw invalid(`it has ${text.length} characters`)
  const lines = text.split('\n')
  if (lines.shift() !== TITLE) throw invalid(`its first line is not "${TITLE}"`)
  const values = Object.entries(FIELDS).map(([name, pattern]) => {
    const line = lines.shift() ?? ''
    const value = line.slice(name.length + 1)
    if (!line.startsWith(`${name} `) || !pattern.test(value)) throw invalid(`no valid ${name}`)
    return [name, value]
  })
  const { cluster, previous, root, time, ...numbers } = Object.fromEntries(values)
  if (lines.pop() !== '') throw invalid('it is cut off')
  const block = {
    cluster,
    previous,
    root,
    timeMs: Date.parse(time),
    ...Object.fromEntries(Object.entries(numbers).map(([name, value]) => [name, Number(value)])),
    voters: lines.map((line) => line.replace(/^voter /, '')),
  } as unknown as Block
  const isSorted = block.voters.every((voter, n) => n === 0 || block.voters[n - 1]! < voter)
  if (block.voters.length === 0 || !isSorted) throw invalid('its voters are not in order')
  // Rejects numbers beyond 2^53, leading zeros, days that don't exist, and any other text that `formatBlock`
  // doesn't write.
  if (Number.isNaN(block.timeMs) || formatBlock(block) !== text) {
    throw invalid('its form is not canonical')
  }
  return block
}

export function blockHash(text: string): BlockHash {
  return hash('sha256', text, 'hex')
}

/**
 * Returns what is wrong with the position of a block in its chain, or undefined.
 *
 * @param previous the previous block, or undefined for the first block
 */
export function linkProblem(block: Block, previous: Block | undefined): string | undefined {
  const expected =
    previous === undefined
      ? { height: 1, hash: NO_BLOCK }
      : { height: previous.height + 1, hash: blockHash(formatBlock(previous)) }
  if (block.height !== expected.height) return `its height is not ${expected.height}`
  if (block.previous !== expected.hash) return 'it names another block before it'
  if (previous === undefined) return undefined
  // The time is not compared: the clock may have been ahead when the previous block was signed.
  const isLater = block.index > previous.index && block.term >= previous.term
  return isLater ? undefined : 'it is older than the block before it'
}

/**
 * Returns why the signatures of a block are not valid, or undefined. They don't prove who the voters are: anybody can
 * make a block with voters of their own. Only a block that is known already proves that.
 *
 * @throws INVALID_ARGUMENT if a signer is not an Ed25519 peer id
 */
export function signatureProblem(
  block: Block,
  signatures: readonly NoteSignature[],
): string | undefined {
  const text = formatBlock(block)
  const signers = new Set<string>()
  for (const signature of signatures) {
    const { signer } = signature
    if (!block.voters.includes(signer)) return `${signer} signed it and is not a voter`
    if (!isSignedBy(text, signature)) return `the signature of ${signer} is wrong`
    signers.add(signer)
  }
  const needed = majorityOf(block.voters.length)
  if (signers.size >= needed) return undefined
  return `${signers.size} of ${block.voters.length} voters signed it, and ${needed} are needed`
}

function invalid(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `not a block: ${why}`)
}
