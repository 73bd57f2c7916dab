/** The `get` command, which downloads a file or folder. */

import { join } from 'node:path'
import { childController, DpsError, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { type FileAttributes, statOf } from '../../localfs/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { byCid, byPath } from '../api/downloaders.js'
import { introducePublisher, needsTemporaryPeer, outageTimeoutMs } from '../api/fetching.js'
import {
  checkKept,
  entryAt,
  isSymlink,
  ownFolders,
  type ReadMoment,
  readStateOf,
} from '../api/paths.js'
import { isInterruption, RetryingNode } from '../api/retrying-node.js'
import type { Target } from '../api/target.js'
import { FolderArrival } from '../local/arriving-folder.js'
import { writeFile } from '../local/download.js'
import { requireSpace } from '../local/free-space.js'
import {
  nameOfTarget,
  placeFor,
  placeForTarget,
  refuseOverwrite,
  wantedPlace,
} from '../local/get-place.js'
import { toStdout } from '../local/stdout.js'
import {
  contentFolder,
  type EarlierVersions,
  isMissing,
  reportSaved,
  type SavedDownload,
  type WrittenFolder,
  writeFolder,
} from '../local/write-folder.js'
import { getFolder, type PathFolder } from '../namespace/get.js'
import { usageError } from '../output/errors.js'
import { downloadOptions, ipfsTarget, targetOf } from './cat.js'
import { followFetch, lookingFor, STAT_MS_MAX } from './content.js'

const JSON_PROGRESS_HZ = 4

/**
 * Runs `get`: downloads a path on the drive, a CID, a ticket or an IPFS CID to the local file
 * system, or to stdout with `-o -`.
 */
export const get: CliCommand = async (context, [given], options) => {
  if (options.output === '') throw usageError('the output path is empty')
  const ofIpfs = await ipfsTarget(String(given), options)
  if (ofIpfs !== undefined) {
    return (await import('./ipfs.js')).getFromIpfs(context, ofIpfs, options)
  }
  const target = await targetOf(String(given))
  if (typeof target !== 'string' && 'label' in target)
    return (await import('./named-get.js')).getNamed(context, target, options, saveWithNode)
  if (typeof target !== 'string' && (await needsTemporaryPeer(context, target)))
    return (await import('./temporary-get.js')).getAsTemporaryPeer(context, target, options)
  const saved = await saveWithNode(context, target, options, {})
  return saved === undefined ? 0 : reportSaved(context, saved.written, saved.summary, target)
}

/** Downloads a path, a CID or a ticket through the node. Returns undefined for `-o -`. */
async function saveWithNode(
  context: CommandContext,
  target: Target | string,
  options: Options,
  { nameId, savedAt }: EarlierVersions,
): Promise<SavedDownload | undefined> {
  const force = options.force === true || savedAt !== undefined
  const output = options.output as string | undefined
  const { client } = await context.node()
  const { signal, settings } = context
  const source = await sourceOf(context, client, target, options)
  const node = new RetryingNode(context, client)
  const { name } = source
  const wanted =
    output === '-' ? '' : (savedAt ?? (await wantedPlace(context.io.cwd, name, options)))
  if (force && typeof target === 'string' && wanted !== '') refuseRollback(context, wanted, options)
  if (source.kind === 'directory') {
    if (output === '-')
      throw usageError(`${source.path} is a folder`, 'specify an output folder: -o OUT')
    return getFolder(context, node, source, { wanted, force })
  }
  if (source.limited !== undefined) {
    const { ref: cid, limited } = source
    const { place, ...file } = limited
    const from = byPath(context, node, place)
    if (output === '-')
      return void (await toStdout(context, from.download(cid, downloadOptions(context))))
    const path = await placeFor(wanted, 'file', name)
    await refuseOverwrite(path, force, 'file')
    context.progress.start('writing')
    await writeFile(context, from, { ...file, cid, path, force })
    const summary = { cid, path, resumedBytes: 0, peers: [], kind: 'file' }
    return { written: { sizeBytes: file.sizeBytes, leftOut: [] }, summary }
  }
  const placeOf = async (kind: string) =>
    savedAt ??
    (typeof target === 'string'
      ? await placeFor(wanted, kind, name)
      : await placeForTarget(target, { wanted, output, force }, kind))
  if (force && output !== '-' && typeof target !== 'string' && target.publisher !== undefined) {
    const isInside = savedAt === undefined && output !== undefined && statOf(wanted)?.isDirectory()
    if (statOf(isInside ? join(wanted, name) : wanted) !== undefined)
      return await updateWithNode(context, node, target, { placeOf, nameId })
  }
  const request = {
    cid: source.ref,
    timeoutMs: settings.get.timeoutMs,
    maxEntries: settings.get.maxEntries,
    outageTimeoutMs: outageTimeoutMs(context),
    reportsFolder: output !== '-',
    // Request progress events even without a progress bar, because they show that an outage is
    // over.
    progressHz: context.json ? JSON_PROGRESS_HZ : context.progressHz || 1,
  }
  let mostBytes = 0
  let onSize: ((sizeBytes: number) => void) | undefined
  const onProgress = (doneBytes: number, totalBytes: number) => {
    if (doneBytes > mostBytes) node.noteProgress()
    mostBytes = Math.max(mostBytes, doneBytes)
    onSize?.(totalBytes)
    onSize = undefined
    if (context.json) context.value({ event: 'progress', doneBytes, totalBytes })
  }
  const fetch = (signal: AbortSignal, onFolder?: Parameters<typeof followFetch>[4]) =>
    node.call(({ content }) =>
      followFetch(context, content.fetch(request, { signal }), 'fetching', onProgress, onFolder),
    )
  const from = byCid(context, node)
  if (output === '-') {
    const { cid, kind } = await fetch(signal)
    if (kind === 'directory')
      throw usageError(`${cid} is a folder`, 'specify an output folder: -o OUT')
    await toStdout(context, from.download(cid, downloadOptions(context)))
    return undefined
  }
  const { attributes } = source
  const arrival = new FolderArrival()
  const fetching = childController(signal)
  // Don't let the node fetch what can't be saved. An update is checked later, once its path is known.
  if (!force) {
    onSize = (sizeBytes) =>
      void placeOf('file')
        .then((path) => requireSpace(path, sizeBytes))
        .catch((error) => fetching.abort(error))
  }
  let onFolderBegun: (folder: { cid: string; sizeBytes: number; kind: string }) => void
  const folderBegun = new Promise<Parameters<typeof onFolderBegun>[0]>((resolve) => {
    onFolderBegun = resolve
  })
  const fetched = fetch(fetching.signal, ({ cid, sizeBytes, storedBytes }) => {
    onFolderBegun({ cid, sizeBytes, kind: 'directory' })
    arrival.advance(storedBytes)
  }).catch(async (error) => {
    if (!signal.aborted) fetching.signal.throwIfAborted()
    // Only files in the namespace have attributes, so a source with attributes can't be a folder.
    arrival.isIncomplete =
      attributes === undefined &&
      isMissing(error) &&
      !isInterruption(error) &&
      toDpsError(error).reason !== 'WRONG_FILE_HASH' &&
      (await node.call((client) => isFolder(context, client, source.ref)))
    if (!arrival.isIncomplete) throw error
    const nothing = { sizeBytes: 0, resumedBytes: 0, peers: [] }
    return { ...nothing, cid: source.ref, kind: 'directory' }
  })
  const ended = fetched.then(
    () => {
      context.progress.start('writing')
      arrival.end()
    },
    (error) => arrival.end({ error }),
  )
  try {
    const { cid, kind, sizeBytes } = await Promise.race([folderBegun, fetched])
    const path = await placeOf(kind)
    await refuseOverwrite(path, force, kind)
    let written: WrittenFolder = { sizeBytes, leftOut: [] }
    if (kind === 'directory') {
      const folder = arrival.of(contentFolder(context, node, cid))
      const { maxEntries } = request
      const init = { folder, sizeBytes, path, force, maxEntries, arrival, nameId }
      written = await writeFolder(context, from, init)
    } else
      await writeFile(context, from, {
        cid,
        sizeBytes,
        path,
        force,
        attributes,
        nameId,
      })
    const { resumedBytes, peers } = await fetched
    return { written, summary: { cid, path, resumedBytes, peers, kind } }
  } finally {
    fetching.abort(new DpsError('ABORTED', 'the output is no longer being written'))
    fetching.dispose()
    await ended
  }
}

/**
 * Refuses to overwrite a local copy from a stale replica, because the copy may be the newer one and
 * the warning would come too late.
 */
function refuseRollback(context: CommandContext, path: string, { stale, at }: Options): void {
  const isWanted = stale === true || at !== undefined || context.settings.api.staleReads
  if (!context.hasReadStale || isWanted || statOf(path) === undefined) return
  throw new DpsError('UNAVAILABLE', 'nothing was overwritten, because your copy may be newer', {
    hint: 'start the machines that are offline, or save to a new place with -o. To overwrite anyway, add --stale',
  })
}

/**
 * Updates an earlier download from a ticket. The node is asked only for the byte ranges that the local
 * files don't have, because it may not have cached the earlier version.
 */
async function updateWithNode(
  context: CommandContext,
  node: RetryingNode,
  target: Target,
  { placeOf, nameId }: { placeOf(kind: string): Promise<string>; nameId: string | undefined },
): Promise<SavedDownload> {
  const { signal, settings } = context
  const { timeoutMs, maxEntries } = settings.get
  context.progress.waiting(lookingFor(target.cid))
  const { senderOutageWaiter } = await import('../api/sender-outage.js')
  const awaitsSender = senderOutageWaiter(context, target)
  // A few manifests can describe a huge folder, so its entries are counted before any is written.
  const { cid, kind, sizeBytes } = await node.call(({ content }) =>
    content.stat({ cid: target.ref, timeoutMs, maxEntries }, { signal, timeoutMs: STAT_MS_MAX }),
  )
  const path = await placeOf(kind)
  await refuseOverwrite(path, true, kind)
  context.progress.start('fetching')
  node.mayRepeat = async (error) => isMissing(error) && (await awaitsSender(error))
  const from = byCid(context, node)
  const init = { sizeBytes, path, force: true, nameId, reusesChunks: true }
  let written: WrittenFolder = { sizeBytes, leftOut: [] }
  if (kind === 'directory') {
    const folder = contentFolder(context, node, cid)
    written = await writeFolder(context, from, { ...init, folder, maxEntries })
  } else await writeFile(context, from, { ...init, cid })
  return { written, summary: { cid, path, resumedBytes: 0, peers: [], kind } }
}

/** Checks whether a CID is a folder, using only what the node has already fetched. */
async function isFolder(
  { signal }: CommandContext,
  client: ApiClient,
  cid: string,
): Promise<boolean> {
  try {
    // Listing a file returns a single entry without a name.
    for await (const { name } of client.content.list({ cid, timeoutMs: 1 }, { signal }))
      return name !== ''
  } catch {
    signal.throwIfAborted()
  }
  return false
}

interface Source {
  /** A CID with an optional path under it (`<cid>/a/b`), in the form that the API accepts. */
  ref: string
  name: string
  /** The file's mode and modification time. Only files in the namespace have them. */
  attributes?: FileAttributes
  /**
   * Set if the caller is restricted to some folders, and therefore must download the file by path
   * instead of by CID.
   */
  limited?: {
    place: { path: string; state: ReadMoment }
    sizeBytes: number
    attributes: FileAttributes
  }
}

/**
 * Resolves the target of `get`. For a path on the drive, looks up the entry: files are then fetched
 * by CID, and folders by path.
 */
async function sourceOf(
  context: CommandContext,
  client: ApiClient,
  target: Target | string,
  options: Options,
): Promise<(Source & { kind?: undefined }) | PathFolder> {
  if (typeof target !== 'string') {
    // Make one call without retries, so that an unresponsive node fails immediately. Later calls
    // would wait for it.
    await ownFolders(context, client)
    await introducePublisher(context, target)
    return { ref: target.ref, name: nameOfTarget(target) }
  }
  const { signal } = context
  const state = await readStateOf(context, client, options)
  const found = await entryAt(client, target, { ...state, signal })
  const { kind, path, name, cid, mode, mtimeNs, ...entry } = found
  const attributes = { mode, mtimeNs }
  if (kind === 'directory')
    return { kind, path, name: name.replace(/^s3:\/\//, ''), state, attributes }
  if (kind === 'symlink') throw isSymlink({ path, target: entry.target })
  await checkKept(client, path, { ...state, signal })
  const source = { ref: cid, name, attributes }
  if ((await ownFolders(context, client)) === undefined) return source
  return { ...source, limited: { place: { path, state }, sizeBytes: entry.sizeBytes, attributes } }
}
