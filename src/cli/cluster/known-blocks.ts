/** Compares the history with a block that was kept outside of the cluster: `history cosign`, `history verify --against`. */
import { existsSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { encodeQR } from 'qr'
import { toDpsError } from '../../base/index.js'
import {
  blockHash,
  type ChainFault,
  type ChainSummary,
  ExportedHistory,
  parseBlock,
  parseNote,
  splitCosigned,
} from '../../chain/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { grouped } from '../output/format.js'
import { withFile } from './rebuild.js'

interface KnownBlock {
  height: number
  hash: string
}

/** Short enough to be typed, and in capital letters, which make a smaller QR code. */
export function blockText({ height, hash }: KnownBlock): string {
  return `${height}-${hash.toUpperCase()}`
}

export function qrCode(text: string): string {
  return encodeQR(text, 'ascii').trimEnd()
}

export const historyCosign: CliCommand = async (context, [file]) => {
  const { client } = await context.node()
  const { signal } = context
  const { height, hash, note, seenHeight } = await withFile(context, client, String(file), (path) =>
    client.history.cosign({ path }, { signal, timeoutMs: COSIGN_TIMEOUT_MS }),
  )
  if (context.json) {
    context.value({ height, hash, note, seenHeight })
    return
  }
  context.out.write(note)
  context.note(
    seenHeight === 0
      ? `signed block ${grouped(height)}. This node sees the history for the first time`
      : `signed block ${grouped(height)}. The history contains block ${grouped(seenHeight)}, which this node saw before`,
  )
}

/** So long, because all blocks and states are checked first. */
const COSIGN_TIMEOUT_MS = 3600_000

/**
 * Also checks that the chain contains a known block.
 *
 * @param given a text of {@link blockText}, or the path of a signed block
 * @param path the exported history, or undefined for the history of the node
 */
export async function* checkAgainst<Step>(
  context: CommandContext,
  steps: AsyncGenerator<Step, ChainSummary>,
  given: string,
  path: string | undefined,
): AsyncGenerator<Step | ChainFault, ChainSummary> {
  const known = knownBlock(resolve(context.io.cwd, given), given)
  const summary = yield* steps
  const { height, hash } = known
  const found = await hashAt(context, height, path)
  if (found === hash) return summary
  const what =
    found === undefined
      ? 'it is missing, although it existed once'
      : `it is another block than the given one with the hash ${hash}`
  yield { height, what }
  return { ...summary, damaged: summary.damaged + 1 }
}

function knownBlock(path: string, given: string): KnownBlock {
  const [, height, hash] = /^([1-9]\d{0,14})-([0-9a-f]{64})$/i.exec(given.trim()) ?? []
  if (hash !== undefined) return { height: Number(height), hash: hash.toLowerCase() }
  if (!existsSync(path)) {
    throw usageError(
      `${given}: no such file, and not the text of a block`,
      'print the text with: dps-node history show HEIGHT --qr',
    )
  }
  const { text } = parseNote(splitCosigned(readFileSync(path, 'utf8')).note)
  return { height: parseBlock(text).height, hash: blockHash(text) }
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
