/**
 * API calls for the history, a chain of blocks that each record the state of the whole drive at one
 * point in time.
 */
import type { ResponseOf } from './messages'
import { ApiError, call, stream } from './rpc'
import type { Detours, Namesakes } from './versions'

export interface Block {
  height: number
  /** Time at which the block was created, in milliseconds since the epoch. */
  time: number
  /** Number of nodes that signed the block. */
  signers: number
}

interface Options {
  signal?: AbortSignal
}

const BLOCKS_MAX = 1000

/** Lists the most recent history blocks (up to 1,000), oldest first. */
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

/**
 * Restores an entry, and everything below it, to its state in the block at `height`.
 *
 * @param how.target a path to restore to instead, which must not exist yet
 * @throws ApiError even if only some entries could not be restored
 */
export async function restoreAt(
  height: number,
  path: string,
  how: { target: string } | { namesakes: Namesakes },
): Promise<Detours> {
  const request = { height, path, ...how, ...('target' in how && { version: 0 }) }
  const { failed, failures, ...response } = await call('HistoryService/RestoreHistory', request)
  if (failed === 0) return response
  const count = failed === 1 ? 'one item' : `${failed} items`
  throw new ApiError('failed_precondition', `${count} could not be restored: ${failures[0]}`)
}

/** Records the drive's current state in a new history block. */
export async function seal(): Promise<void> {
  await call('HistoryService/Seal', {})
}

export interface HistoryCheck {
  blocks: number
  /** The problems found, each with the height of the affected block. */
  damaged: { height: number; what: string }[]
}

/** Verifies the signatures and contents of all history blocks. */
export async function verifyHistory(): Promise<HistoryCheck> {
  const damaged: HistoryCheck['damaged'] = []
  let blocks = 0
  for await (const { event } of stream('HistoryService/VerifyHistory', {})) {
    if (event.case === 'damaged') damaged.push(event.value)
    if (event.case === 'summary') blocks = event.value.blocks
  }
  return { blocks, damaged }
}

/** How long, in milliseconds, the history retains hourly, daily, weekly and monthly states. */
export type Retention = ResponseOf<'HistoryService/ShowRetention'>

/** Fetches the history's retention policy. */
export function readRetention(options: Options): Promise<Retention> {
  return call('HistoryService/ShowRetention', {}, options)
}
