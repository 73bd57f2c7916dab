/**
 * Implements `history verify --against`, which compares the history with a block hash that the user
 * has recorded outside the cluster.
 */
import { toDpsError } from '../../base/index.js'
import {
  blockHash,
  type ChainFault,
  type ChainSummary,
  ExportedHistory,
  parseNote,
} from '../../signed-history/index.js'
import type { CommandContext } from '../api/context.js'
import { usageError } from '../output/errors.js'

interface KnownBlock {
  height: number
  hash: string
}

/**
 * Formats a block as `HEIGHT-HASH`. The text is short enough to type, and uses upper case because
 * that yields a smaller QR code.
 */
export function blockText({ height, hash }: KnownBlock): string {
  return `${height}-${hash.toUpperCase()}`
}

/**
 * Yields the verification results in `steps`, then checks that the chain contains a known block and
 * yields a fault if it doesn't.
 *
 * @param given the known block, as formatted by {@link blockText}
 * @param path the exported history file, or undefined to check the node's history
 */
export async function* checkAgainst<Step>(
  context: CommandContext,
  steps: AsyncGenerator<Step, ChainSummary>,
  given: string,
  path: string | undefined,
): AsyncGenerator<Step | ChainFault, ChainSummary> {
  const known = knownBlock(given)
  const summary = yield* steps
  const { height, hash } = known
  const found = await hashAt(context, height, path)
  if (found === hash) return summary
  const what =
    found === undefined
      ? 'the block is missing, although it existed earlier'
      : `the block does not match the expected hash ${hash}`
  yield { height, what }
  return { ...summary, damaged: summary.damaged + 1 }
}

function knownBlock(given: string): KnownBlock {
  const [, height, hash] = /^([1-9]\d{0,14})-([0-9a-f]{64})$/i.exec(given.trim()) ?? []
  if (hash !== undefined) return { height: Number(height), hash: hash.toLowerCase() }
  throw usageError(
    `${given}: not a valid block reference`,
    "print a block's reference with: dps-node history show HEIGHT --qr",
  )
}

async function hashAt(
  context: CommandContext,
  height: number,
  path: string | undefined,
): Promise<string | undefined> {
  if (path !== undefined) {
    const exported = await ExportedHistory.open(path)
    exported.close()
    const note = exported.notes[height - 1]
    return note && blockHash(parseNote(note).text)
  }
  const { client } = await context.node()
  const { signal } = context
  const shown = client.history.showBlock({ block: String(height) }, { signal })
  const { block } = await shown.catch((error) => {
    if (toDpsError(error).code === 'NOT_FOUND') return { block: undefined }
    throw error
  })
  return block?.hash
}
