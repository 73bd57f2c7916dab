/** The `history` commands. They call the API and print its answers. */
import { rename, rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { shellWord } from '../../base/index.js'
import { type ChainFault, type ChainSummary, checkFile, HistoryKeys } from '../../chain/index.js'
import type { Block, PurgedContent, SealedContents } from '../../contract/index.js'
import { readStateOf } from '../api/paths.js'
import type { CliCommand, Session } from '../api/session.js'
import { clusterPath } from '../api/target.js'
import { unfinished } from '../api/unfinished.js'
import { displayPath, refuseOverwrite } from '../local/get-place.js'
import { exists, temporaryBeside } from '../local/write-file.js'
import { changeJson, changeLine } from '../namespace/events.js'
import { expectedOf, momentArgument } from '../options.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'
import { contentsJson, contentsLine, SCAN_TIMEOUT_MS } from './retention.js'

/**
 * A block needs the signatures of a majority. The first one takes longest, because the voters read the whole
 * state for it.
 */
const SEAL_TIMEOUT_MS = 5 * 60_000
/** Restoring reads and writes every entry of a folder. */
const RESTORE_TIMEOUT_MS = 3600_000
const HASH_CHARS = 12

export const historyList: CliCommand = async (session, _, { count: limit = 0 }) => {
  const { client } = await session.node()
  const { signal } = session
  let isEmpty = true
  for await (const { blocks } of client.history.listBlocks({ limit: Number(limit) }, { signal })) {
    isEmpty &&= blocks.length === 0
    if (session.json) for (const block of blocks) session.value(blockJson(block))
    else session.table(blocks.map(blockRow), 5)
    if (session.out.closed) return
  }
  if (isEmpty) session.note('there are no blocks yet; make one with: dps-node history seal')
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

export const historyShow: CliCommand = async (session, [name], { qr }) => {
  const { client } = await session.node()
  const { signal } = session
  const { block, note } = await client.history.showBlock({ block: String(name) }, { signal })
  if (block === undefined) throw unfinished()
  const { signers, voters } = block
  if (session.json) {
    session.value({ ...blockJson(block), signers, voters, note })
    return
  }
  const row = (label: string, text: string) => session.line(`${label.padEnd(9)}${text}`)
  row('Height', grouped(block.height))
  row('Hash', block.hash)
  row('Time', localTime(block.time))
  row('Root', block.root)
  row('Files', `${grouped(block.files)} (${humanBytes(block.sizeBytes)})`)
  row('Folders', grouped(block.folders))
  row('Links', grouped(block.links))
  row('Signed', `by ${signers.length} of ${count(voters, 'voter')}`)
  for (const signer of signers) session.line(`  ${signer}`)
  if (qr !== true) return
  const { qrCode, blockText } = await import('./known-blocks.js')
  row('Text', blockText(block))
  session.line(qrCode(blockText(block)))
}

/** Compares two blocks. Without the second one, it compares with the newest block. */
export const historyDiff: CliCommand = async (session, [from, to]) => {
  const { client } = await session.node()
  const { signal } = session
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
      session.json ? JSON.stringify(changeJson(change)) : changeLine(change),
    )
    await session.out.writeSlowly(`${lines.join('\n')}\n`)
    if (session.out.closed) return
  }
}

/** Exits with 3 if something could not be restored. */
export const historyRestore: CliCommand = async (session, [name, given], options) => {
  const { to } = options
  const path = clusterPath(given === undefined ? '/' : String(given))
  const target = to === undefined ? '' : clusterPath(String(to))
  const { client } = await session.node()
  const { at: height } = await readStateOf(session, client, { at: momentArgument(String(name)) })
  const answer = await client.history.restoreHistory(
    { height, path, target, ...expectedOf(options) },
    { signal: session.signal, timeoutMs: RESTORE_TIMEOUT_MS },
  )
  const { files, folders, links, failed, failures } = answer
  if (session.json) session.value({ height, path: target || path, files, folders, links, failed })
  else {
    const some = links === 0 ? '' : `, ${count(links, 'link')}`
    session.line(`restored ${count(files, 'file')}, ${count(folders, 'folder')}${some}`)
  }
  for (const failure of failures) session.noteAsIs(`warning: ${failure}`)
  if (failed > failures.length) session.note(`warning: ${grouped(failed)} entries failed in all`)
  return failed === 0 ? 0 : EXIT_PARTLY
}

export const historySeal: CliCommand = async (session) => {
  const { client } = await session.node()
  const { block } = await client.history.seal(
    {},
    { signal: session.signal, timeoutMs: SEAL_TIMEOUT_MS },
  )
  if (block === undefined) throw unfinished()
  if (session.json) session.value(blockJson(block))
  else session.line(`sealed block ${grouped(block.height)}: ${contentsOf(block)}`)
}

function contentsOf({ files, folders, sizeBytes }: Block): string {
  return `${count(files, 'file')} in ${count(folders, 'folder')}, ${humanBytes(sizeBytes)}`
}

/** Exits with 3 if something is damaged or lost. An exported file needs neither a node nor a data directory. */
export const historyVerify: CliCommand = async (session, [file], { against }) => {
  const path = file === undefined ? undefined : resolve(session.io.cwd, String(file))
  let steps: AsyncGenerator<ChainFault | PurgedContent, ChainSummary> =
    path === undefined ? checkNode(session) : checkFile(path, keysOf(session))
  if (against !== undefined) {
    const { checkAgainst } = await import('./known-blocks.js')
    steps = checkAgainst(session, steps, String(against), path)
  }
  for (;;) {
    const { done, value } = await steps.next()
    if (done) {
      // Damaged states can't be searched.
      const isSearched = file === undefined && value.damaged === 0
      const contents = isSearched ? await checkContents(session) : undefined
      return summarize(session, value, file === undefined ? 'this node' : 'the file', contents)
    }
    if ('cid' in value) {
      purgedLine(session, value)
      continue
    }
    const { height, what } = value
    if (session.json) session.value({ event: 'damaged', height, what })
    else session.line(`damaged: block ${grouped(height)}: ${what}`)
  }
}

/** Lists the files of sealed states that can't be restored. */
async function checkContents(session: Session): Promise<SealedContents> {
  const { client } = await session.node()
  const call = { signal: session.signal, timeoutMs: SCAN_TIMEOUT_MS }
  const contents = await client.history.checkSealedContents({}, call)
  for (const { path, cause, firstHeight, lastHeight } of contents.files) {
    const blocks =
      firstHeight === lastHeight ? `block ${firstHeight}` : `blocks ${firstHeight} to ${lastHeight}`
    if (session.json) session.value({ event: 'missing', path, cause, firstHeight, lastHeight })
    else session.line(`${cause}: ${shown(path)} of ${blocks}`)
  }
  return contents
}

function purgedLine(session: Session, { cid, timeMs, by }: PurgedContent): void {
  const time = new Date(timeMs).toISOString()
  if (session.json) session.value({ event: 'purged', cid, time, by })
  else session.line(`purged on ${localTime(time)}: ${cid}`)
}

/** The keys in the data directory, if there is one. */
function keysOf({ settings }: Session): HistoryKeys {
  return new HistoryKeys(join(settings.dataDir, 'history.keys'))
}

async function* checkNode(
  session: Session,
): AsyncGenerator<ChainFault | PurgedContent, ChainSummary> {
  const { client } = await session.node()
  for await (const { event } of client.history.verifyHistory({}, { signal: session.signal })) {
    if (event.case === 'damaged' || event.case === 'purged') yield event.value
    if (event.case === 'summary') return event.value
  }
  throw unfinished()
}

function summarize(
  session: Session,
  { blocks, damaged, states, unknownKey, missingFiles = 0 }: ChainSummary,
  place: string,
  contents: SealedContents | undefined,
): number {
  // Files that somebody has deleted or purged on purpose are no failure.
  const exitCode = damaged + missingFiles + (contents?.lost ?? 0) === 0 ? 0 : EXIT_PARTLY
  if (session.json) {
    session.value({
      event: 'summary',
      blocks,
      damaged,
      states,
      ...(missingFiles > 0 && { missingFiles }),
      ...(contents && { contents: contentsJson(contents) }),
    })
    return exitCode
  }
  const verdict = damaged === 0 ? 'all are intact' : `${grouped(damaged)} damaged`
  session.line(`checked ${count(blocks, 'block')}: ${verdict}`)
  if (contents !== undefined) session.line(contentsLine(contents))
  if (missingFiles > 0)
    session.line(`${place} lacks the contents of ${count(missingFiles, 'file')}`)
  if (unknownKey !== undefined) {
    session.note('note: the states of the blocks are encrypted, and were not checked')
    session.note(`add the key ${unknownKey} with: dps-node history key add`)
  } else if (states < blocks) {
    session.note(`note: ${place} has the sealed states of ${grouped(states)} of them`)
  }
  return exitCode
}

export const historyExport: CliCommand = async (session, [file], { force, withContents }) => {
  const { client } = await session.node()
  const { signal, io, out } = session
  const request = { withContents: withContents === true, timeoutMs: session.settings.get.timeoutMs }
  const answers = client.history.exportHistory(request, { signal })
  let missingFiles = 0
  async function* texts(): AsyncGenerator<string> {
    for await (const { lines, missing } of answers) {
      for (const { path, reason } of missing)
        session.noteAsIs(`note: ${shown(path)} left out: ${shown(reason)}`)
      missingFiles += missing.length
      yield lines.join('')
    }
  }
  if (file === '-') {
    for await (const text of texts()) await out.writeSlowly(text)
    return missingFiles > 0 ? EXIT_PARTLY : 0
  }
  const path = resolve(io.cwd, String(file))
  await refuseOverwrite(path, force === true)
  const temporary = temporaryBeside(path)
  let saved = path
  try {
    // It names all files, also private ones, and may contain them.
    await writeFile(temporary, texts(), { flag: 'wx', mode: 0o600 })
    // The earlier export may be the last place that has the missing files.
    if (missingFiles > 0 && (await exists(path))) saved = `${path}.incomplete`
    await rename(temporary, saved)
  } catch (error) {
    await rm(temporary, { force: true })
    throw error
  }
  const without = missingFiles > 0 ? `, without the contents of ${count(missingFiles, 'file')}` : ''
  const name = displayPath(io.cwd, saved)
  session.line(`saved ${shown(name)}${without}`)
  if (saved !== path)
    session.noteAsIs(`${shown(String(file))} was kept, because it may have these files`)
  session.note(`check it anywhere with: dps-node history verify ${shellWord(name)}`)
  return missingFiles > 0 ? EXIT_PARTLY : 0
}
