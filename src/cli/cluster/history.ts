/** The `history` commands that list, compare, seal, verify, restore and export history blocks. */

import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Block, CheckSealedContentsResponse, PurgedContent } from '../../api-protocol/index.js'
import { shellWord } from '../../base/index.js'
import { NEW_FILE_MODE, saveFile } from '../../localfs/index.js'
import {
  type ChainFault,
  type ChainSummary,
  checkFile,
  HistoryKeys,
} from '../../signed-history/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { ownFolders, readStateOf } from '../api/paths.js'
import { clusterPath } from '../api/target.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { displayPath, refuseOverwrite } from '../local/get-place.js'
import { changeJson, changeLine } from '../namespace/events.js'
import { restoreWithChoice } from '../namespace/namesakes.js'
import { expectedOf, momentArgument } from '../options.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'
import { contentsJson, contentsLine, SCAN_TIMEOUT_MS } from './retention.js'

/**
 * Timeout for sealing a block, which needs signatures from a majority of the voters. The first
 * block is the slowest because the voters must read the entire state for it.
 */
const SEAL_TIMEOUT_MS = 5 * 60_000
/** Timeout for a restore, which reads and writes every entry of a folder. */
const RESTORE_TIMEOUT_MS = 3600_000
const HASH_CHARS = 12

/**
 * Runs `history ls`: lists the history blocks. Totals are shown only to callers who can access the
 * whole drive.
 */
export const historyList: CliCommand = async (context, _, { count: limit = 0 }) => {
  const { client } = await context.node()
  const { signal } = context
  const hasTotals = (await ownFolders(context, client)) === undefined
  let isEmpty = true
  for await (const { blocks } of client.history.listBlocks({ limit: Number(limit) }, { signal })) {
    isEmpty &&= blocks.length === 0
    if (context.json) for (const block of blocks) context.value(blockJson(block))
    else context.table(blocks.map(hasTotals ? blockRow : shortRow), hasTotals ? 5 : 2)
    if (context.out.closed) return
  }
  if (isEmpty) context.note('there are no blocks yet; create one with: dps-node history seal')
}

function blockJson(block: Block): Record<string, unknown> {
  const { height, hash, root, time, files, folders, links, sizeBytes } = block
  return { height, hash, root, time, files, folders, links, sizeBytes }
}

function blockRow({ height, time, files, folders, sizeBytes, hash }: Block): string[] {
  return [
    grouped(height),
    localTime(time),
    count(files, 'file'),
    count(folders, 'folder'),
    humanBytes(sizeBytes),
    hash.slice(0, HASH_CHARS),
  ]
}

/** Formats a block without its totals, for callers who are restricted to some folders. */
function shortRow({ height, time, hash }: Block): string[] {
  return [grouped(height), localTime(time), hash.slice(0, HASH_CHARS)]
}

/**
 * Runs `history show`: prints a block's details and signers. With `--qr`, it also prints the
 * block's height and hash as a QR code.
 */
export const historyShow: CliCommand = async (context, [name], { qr }) => {
  const { client } = await context.node()
  const { signal } = context
  const { block, note } = await client.history.showBlock({ block: String(name) }, { signal })
  if (block === undefined) throw incompleteStreamError()
  const { signers, voters } = block
  if (context.json) {
    context.value({ ...blockJson(block), signers, voters, note })
    return
  }
  const row = (label: string, text: string) => context.line(`${label.padEnd(9)}${text}`)
  row('Height', grouped(block.height))
  row('Hash', block.hash)
  row('Time', localTime(block.time))
  row('Root', block.root)
  if ((await ownFolders(context, client)) === undefined) {
    row('Files', `${grouped(block.files)} (${humanBytes(block.sizeBytes)} with versions and trash)`)
    row('Folders', grouped(block.folders))
    row('Links', grouped(block.links))
  }
  row('Signed', `by ${signers.length} of ${count(voters, 'voter')}`)
  for (const signer of signers) context.line(`  ${signer}`)
  if (qr !== true) return
  const { blockText } = await import('./known-blocks.js')
  const { qrCode } = await import('../output/qr-code.js')
  row('Text', blockText(block))
  context.line(qrCode(blockText(block), context))
}

/**
 * Runs `history diff`: lists the changes between two blocks. The second block defaults to the
 * newest one.
 */
export const historyDiff: CliCommand = async (context, [from, to]) => {
  const { client } = await context.node()
  const { signal } = context
  const heightOf = async (name: string) => {
    const { block } = await client.history.showBlock({ block: momentArgument(name) }, { signal })
    return block?.height ?? 0
  }
  const heights = {
    before: await heightOf(String(from)),
    after: to === undefined ? 0 : await heightOf(String(to)),
  }
  for await (const { changes } of client.history.diffBlocks(heights, { signal })) {
    const lines = changes.map((change) =>
      context.json ? JSON.stringify(changeJson(change)) : changeLine(change),
    )
    await context.out.writeWithBackpressure(`${lines.join('\n')}\n`)
    if (context.out.closed) return
  }
}

/**
 * Runs `history restore`: restores a path to its state in a block. Exits with code 3 if any entry
 * could not be restored.
 */
export const historyRestore: CliCommand = async (context, [name, given], options) => {
  const { to } = options
  const path = clusterPath(given === undefined ? '/' : String(given))
  const target = to === undefined ? '' : clusterPath(String(to))
  const { client } = await context.node()
  const { at: height } = await readStateOf(context, client, { at: momentArgument(String(name)) })
  const answer = await restoreWithChoice(
    context,
    options,
    (namesakes) =>
      client.history.restoreHistory(
        { height, path, target, namesakes, ...expectedOf(options) },
        { signal: context.signal, timeoutMs: RESTORE_TIMEOUT_MS },
      ),
    (response) => response,
  )
  const { files, folders, links, failed, failures } = answer
  const detours = answer.detours.map(({ path, to }) => ({ path, to }))
  const counts = { files, folders, links, failed, ...(detours.length > 0 && { detours }) }
  if (context.json) context.value({ height, path: target || path, ...counts })
  else {
    const some = links === 0 ? '' : `, ${count(links, 'link')}`
    context.line(`restored ${count(files, 'file')}, ${count(folders, 'folder')}${some}`)
  }
  for (const failure of failures) context.noteAsIs(`warning: ${failure}`)
  if (failed > failures.length) context.note(`warning: ${grouped(failed)} entries failed in total`)
  return failed === 0 ? 0 : EXIT_PARTIAL
}

/** Runs `history seal`: seals the current metadata into a new block. */
export const historySeal: CliCommand = async (context) => {
  const { client } = await context.node()
  const { block } = await client.history.seal(
    {},
    { signal: context.signal, timeoutMs: SEAL_TIMEOUT_MS },
  )
  if (block === undefined) throw incompleteStreamError()
  if (context.json) context.value(blockJson(block))
  else context.line(`sealed block ${grouped(block.height)}: ${contentsOf(block)}`)
}

function contentsOf({ files, folders, sizeBytes }: Block): string {
  return `${count(files, 'file')} in ${count(folders, 'folder')}, ${humanBytes(sizeBytes)} with versions and trash`
}

/**
 * Runs `history verify`: checks the node's history or an exported file, which needs neither a node
 * nor a data directory. Exits with code 3 if anything is corrupt or lost.
 */
export const historyVerify: CliCommand = async (context, [file], { against }) => {
  const path = file === undefined ? undefined : resolve(context.io.cwd, String(file))
  let steps: AsyncGenerator<ChainFault | PurgedContent, ChainSummary> =
    path === undefined ? checkNode(context) : checkFile(path, keysOf(context))
  if (against !== undefined) {
    const { checkAgainst } = await import('./known-blocks.js')
    steps = checkAgainst(context, steps, String(against), path)
  }
  for (;;) {
    const { done, value } = await steps.next()
    if (done) {
      // Skip the search for missing files if any state is corrupt, because it can't be read.
      const isSearched = file === undefined && value.damaged === 0
      const contents = isSearched ? await checkContents(context) : undefined
      return summarize(context, value, file === undefined ? 'this node' : 'the file', contents)
    }
    if ('cid' in value) {
      purgedLine(context, value)
      continue
    }
    const { height, what } = value
    if (context.json) context.value({ event: 'damaged', height, what })
    else context.line(`damaged: block ${grouped(height)}: ${what}`)
  }
}

/**
 * Checks whether the files in the retained states can still be restored, prints the ones that
 * can't, and returns the result.
 */
async function checkContents(context: CommandContext): Promise<CheckSealedContentsResponse> {
  const { client } = await context.node()
  const call = { signal: context.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const contents = await client.history.checkSealedContents({}, call)
  for (const { path, cause, firstHeight, lastHeight } of contents.files) {
    const blocks =
      firstHeight === lastHeight ? `block ${firstHeight}` : `blocks ${firstHeight} to ${lastHeight}`
    if (context.json) context.value({ event: 'missing', path, cause, firstHeight, lastHeight })
    else context.line(`${cause}: ${shown(path)} in ${blocks}`)
  }
  return contents
}

function purgedLine(context: CommandContext, { cid, timeMs, by }: PurgedContent): void {
  const time = new Date(timeMs).toISOString()
  if (context.json) context.value({ event: 'purged', cid, time, by })
  else context.line(`purged on ${localTime(time)}: ${cid}`)
}

/** Returns the history keys stored in the data directory, which need not exist. */
function keysOf({ settings }: CommandContext): HistoryKeys {
  return new HistoryKeys(join(settings.dataDir, 'history.keys'))
}

async function* checkNode(
  context: CommandContext,
): AsyncGenerator<ChainFault | PurgedContent, ChainSummary> {
  const { client } = await context.node()
  for await (const { event } of client.history.verifyHistory({}, { signal: context.signal })) {
    if (event.case === 'damaged' || event.case === 'purged') yield event.value
    if (event.case === 'summary') return event.value
  }
  throw incompleteStreamError()
}

function summarize(
  context: CommandContext,
  { blocks, damaged, states, unknownKey }: ChainSummary,
  place: string,
  contents: CheckSealedContentsResponse | undefined,
): number {
  // Files that were deliberately deleted or purged don't count as a failure.
  const exitCode = damaged + (contents?.lost ?? 0) === 0 ? 0 : EXIT_PARTIAL
  if (context.json) {
    context.value({
      event: 'summary',
      blocks,
      damaged,
      states,
      ...(contents && { contents: contentsJson(contents) }),
    })
    return exitCode
  }
  const verdict = damaged === 0 ? 'all are intact' : `${grouped(damaged)} damaged`
  context.line(`checked ${count(blocks, 'block')}: ${verdict}`)
  if (contents !== undefined) context.line(contentsLine(contents))
  if (unknownKey !== undefined) {
    context.note('note: the history snapshots are encrypted and were not checked')
    context.note(`add the key ${unknownKey} with: dps-node history key add`)
  } else if (states < blocks) {
    context.note(`note: ${place} has history snapshots for only ${grouped(states)} of these blocks`)
  }
  return exitCode
}

/** Runs `history export`: writes the history to a file, or to stdout if the file is `-`. */
export const historyExport: CliCommand = async (context, [file], { force }) => {
  const { client } = await context.node()
  const { signal, io, out } = context
  async function* texts(): AsyncGenerator<string> {
    for await (const { lines } of client.history.exportHistory({}, { signal })) yield lines.join('')
  }
  if (file === '-') {
    for await (const text of texts()) await out.writeWithBackpressure(text)
    return
  }
  const path = resolve(io.cwd, String(file))
  await refuseOverwrite(path, force === true)
  await saveFile(path, { force: true }, (temporary) =>
    // The export lists every file name, including private ones.
    writeFile(temporary, texts(), { flag: 'wx', mode: NEW_FILE_MODE }),
  )
  const name = displayPath(io.cwd, path)
  context.line(`saved ${shown(name)}`)
  context.note(`verify it on any machine with: dps-node history verify ${shellWord(name)}`)
}
