/**
 * Formats, parses and validates history blocks. Each block seals the metadata at one position in
 * the log and contains the hash of the previous block. A block is a short text, so that both humans
 * and other programs can read and verify it.
 */
import { hash } from 'node:crypto'
import { DpsError, majorityOf } from '../../base/index.js'
import type { PageName } from '../tree/page.js'
import { isSignedBy, type NoteSignature } from './note.js'

/**
 * A history block, which seals the metadata at one position in the log. See
 * docs/internals/formats.md#blocks.
 */
export interface Block {
  /** Id of the cluster that created the block. */
  readonly cluster: string
  /** Position of the block in the chain, starting at 1. */
  readonly height: number
  /** The hash of the previous block, or {@link NO_BLOCK}. */
  readonly previous: BlockHash
  /** Cluster time of the seal, in milliseconds since the Unix epoch. */
  readonly timeMs: number
  /** The term and index of the log entry at which the state was sealed. */
  readonly term: number
  readonly index: number
  /** Root page of the tree that holds the sealed state. */
  readonly root: PageName
  /** Number of files, folders and symbolic links in the sealed state. */
  readonly files: number
  readonly folders: number
  readonly links: number
  /** Total size, in bytes, of all file content. Identical content is counted once. */
  readonly bytes: number
  /** The peer ids of the voters, sorted. More than half of them must sign the block. */
  readonly voters: readonly string[]
}

/** Hex-encoded SHA-256 hash of a block's text. The hash does not cover the signatures. */
export type BlockHash = string

/** Value of `previous` in the first block, which has no predecessor. */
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

/**
 * Returns the canonical text of a block, which is what gets hashed and signed: a title line,
 * followed by one `name value` line per field.
 */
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
 * Parses the text of a block. Only the exact output of `formatBlock` is accepted, so that each
 * block has exactly one text and one hash.
 *
 * @throws INVALID_ARGUMENT for any other text
 */
export function parseBlock(text: string): Block {
  if (text.length > BLOCK_TEXT_MAX) throw invalid(`it is too long (${text.length} characters)`)
  const lines = text.split('\n')
  if (lines.shift() !== TITLE) throw invalid(`its first line is not "${TITLE}"`)
  const values = Object.entries(FIELDS).map(([name, pattern]) => {
    const line = lines.shift() ?? ''
    const value = line.slice(name.length + 1)
    if (!line.startsWith(`${name} `) || !pattern.test(value))
      throw invalid(`missing or invalid ${name}`)
    return [name, value]
  })
  const { cluster, previous, root, time, ...numbers } = Object.fromEntries(values)
  if (lines.pop() !== '') throw invalid('it is truncated')
  const block = {
    cluster,
    previous,
    root,
    timeMs: Date.parse(time),
    ...Object.fromEntries(Object.entries(numbers).map(([name, value]) => [name, Number(value)])),
    voters: lines.map((line) => line.replace(/^voter /, '')),
  } as unknown as Block
  const isSorted = block.voters.every((voter, n) => n === 0 || block.voters[n - 1]! < voter)
  if (block.voters.length === 0 || !isSorted)
    throw invalid('its list of voters is empty or not sorted')
  // Reject numbers above 2^53, leading zeros, nonexistent dates, and any other text that
  // `formatBlock` would not produce.
  if (Number.isNaN(block.timeMs) || formatBlock(block) !== text) {
    throw invalid('it is not in canonical form')
  }
  return block
}

/** Returns the hash that identifies a block, given its canonical text without signatures. */
export function blockHash(text: string): BlockHash {
  return hash('sha256', text, 'hex')
}

/**
 * Checks that a block correctly follows its predecessor in the chain. Returns a description of the
 * problem, or undefined if there is none.
 *
 * @param previous the previous block, or undefined for the first block
 */
export function linkProblem(block: Block, previous: Block | undefined): string | undefined {
  const expected =
    previous === undefined
      ? { height: 1, hash: NO_BLOCK }
      : { height: previous.height + 1, hash: blockHash(formatBlock(previous)) }
  if (block.height !== expected.height) return `its height is not ${expected.height}`
  if (block.previous !== expected.hash) return 'it does not link to the previous block'
  if (previous === undefined) return undefined
  // The time is not compared: the clock may have been ahead when the previous block was signed.
  const isLater = block.index > previous.index && block.term >= previous.term
  return isLater ? undefined : 'it is older than the previous block'
}

/**
 * Checks that a majority of the block's voters have signed it. Returns a description of the
 * problem, or undefined if there is none.
 *
 * Valid signatures don't prove that the voters are genuine, because anyone can create a block that
 * lists their own voters. Only an already trusted block can establish that.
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
    if (!block.voters.includes(signer)) return `${signer} signed it but is not a voter`
    if (!isSignedBy(text, signature)) return `the signature of ${signer} is invalid`
    signers.add(signer)
  }
  const needed = majorityOf(block.voters.length)
  if (signers.size >= needed) return undefined
  return `${signers.size} of ${block.voters.length} voters signed it, but ${needed} are required`
}

function invalid(why: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `not a block: ${why}`)
}
