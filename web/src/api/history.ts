/** The API calls for the history: blocks, each of which has the state of the whole drive at one moment. */
import type { Change } from './drive'
import type { Answer } from './messages'
import { call, stream } from './rpc'

export interface Block {
  height: number
  /** Milliseconds since the epoch. */
  time: number
  /** Number of nodes that signed it. */
  signers: number
}

interface Options {
  signal?: AbortSignal
}

const BLOCKS_MAX = 1000

/** The last blocks, the oldest first. */
export async function listBlocks(options: Options): Promise<Block[]> {
  const found: Block[] = []
  const message = { limit: BLOCKS_MAX }
  const pages = stream('HistoryService/ListBlocks', message, options)
  for await (const { blocks } of pages) {
    for (const { height, time, signers } of blocks) {
      found.push({ height, time: Date.parse(time), signers: signers.length })
    }
  }
  return found.reverse()
}

/** What has changed between a block and the newest one. */
export async function changesSince(height: number, options: Options): Promise<Change[]> {
  const found: Change[] = []
  const message = { before: height }
  const pages = stream('HistoryService/DiffBlocks', message, options)
  for await (const { changes } of pages) found.push(...changes)
  return found
}

/** Gives an entry, and everything below it, the state that it had in a block. */
export async function restoreAt(height: number, path: string): Promise<void> {
  await call('HistoryService/RestoreHistory', { height, path })
}

/** Puts the current state into a new block. */
export async function seal(): Promise<void> {
  await call('HistoryService/Seal', {})
}

export interface HistoryCheck {
  blocks: number
  /** What is wrong, with the height of the block. */
  damaged: { height: number; what: string }[]
}

/** Checks the signatures and contents of all blocks. */
export async function verifyHistory(): Promise<HistoryCheck> {
  const damaged: HistoryCheck['damaged'] = []
  let blocks = 0
  for await (const { event } of stream('HistoryService/VerifyHistory', {})) {
    if (event.case === 'damaged') damaged.push(event.value)
    if (event.case === 'summary') blocks = event.value.blocks
  }
  return { blocks, damaged }
}

/** Milliseconds for which the last state of each period is kept. */
export type Retention = Answer<'HistoryService/ShowRetention'>

export function readRetention(options: Options): Promise<Retention> {
  return call('HistoryService/ShowRetention', {}, options)
}
