/** Reads history blocks from the replicated state. */
import type { AbortOptions } from '../../base/index.js'
import {
  type Block,
  type BlockHash,
  blockHash,
  parseBlock,
  parseNote,
} from '../../signed-history/index.js'
import { bytesOfKey, type Getter, keyOf, PREFIX, type View } from '../state-machine/index.js'
import { agreedRoot, readSeal } from './seal.js'

export interface SignedBlock extends Block {
  readonly hash: BlockHash
  /** Peer ids of the voters that signed the block. */
  readonly signers: readonly string[]
  /** The block's text with its signatures, as a signed note. */
  readonly note: string
}

/** Returns the height of the newest block, or 0 if there is none. */
export function lastHeight(state: Getter): number {
  const seal = readSeal(state)
  if (seal === undefined) return 0
  return agreedRoot(seal) === undefined ? seal.block.height - 1 : seal.block.height
}

/**
 * Returns the block at a height with its signatures, as a signed note
 * (https://c2sp.org/signed-note), or undefined if there is no such block.
 */
export function noteAt(state: Getter, height: number): string | undefined {
  const note = state.get(keyOf(PREFIX.blocks, height))?.bytes
  return note && Buffer.from(note).toString()
}

/**
 * Returns the parsed block at a height, or undefined if there is no such block. Signatures are not
 * verified.
 *
 * @throws INVALID_ARGUMENT if the block is corrupt
 */
export function blockAt(state: Getter, height: number): SignedBlock | undefined {
  const note = noteAt(state, height)
  return note === undefined ? undefined : blockOfNote(note)
}

function blockOfNote(note: string): SignedBlock {
  const { text, signatures } = parseNote(note)
  const signers = signatures.map(({ signer }) => signer)
  return { ...parseBlock(text), hash: blockHash(text), signers, note }
}

/** Yields the blocks below a height in pages, newest first. */
export async function* blocksBelow(
  view: View,
  height: number,
  { limit, ...options }: AbortOptions & { limit?: number } = {},
): AsyncGenerator<SignedBlock[], void, undefined> {
  const range = {
    gte: bytesOfKey(keyOf(PREFIX.blocks, 0)),
    lt: bytesOfKey(keyOf(PREFIX.blocks, height)),
    reverse: true,
    ...(limit !== undefined && { limit }),
  }
  for await (const rows of view.range(range, options)) {
    yield rows.map(([, note]) => blockOfNote(Buffer.from(note).toString()))
  }
}
