/** Implements `get`, `cat`, `ls` and `stat` with a temporary peer, for machines without a running node. */
import {
  copyOf,
  Deadline,
  DpsError,
  RunningOperations,
  streamEvents,
  toDpsError,
} from '../../base/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import type { TemporaryPeer, TemporaryReader } from '../../ephemeral-peer/index.js'
import { outageNotice, shapeOf } from '../../read/index.js'
import type { CommandContext, Options } from '../api/context.js'
import type { Downloader } from '../api/downloaders.js'
import { outageTimeoutMs } from '../api/fetching.js'
import type { Target } from '../api/target.js'
import { startFetcher } from '../api/temporary-peer.js'
import { writeFile } from '../local/download.js'
import { nameOfTarget, placeForTarget, refuseOverwrite, wantedPlace } from '../local/get-place.js'
import { SMALL_FILE_BYTES_MAX } from '../local/small-files.js'
import { toStdout } from '../local/stdout.js'
import {
  type EarlierVersions,
  type Folder,
  reportSaved,
  type SavedDownload,
  writeFolder,
} from '../local/write-folder.js'
import type { ContentShape } from '../namespace/stat.js'
import { usageError } from '../output/errors.js'

/**
 * Maximum time to keep serving other downloading peers after this download has been saved. The
 * publisher then refers them to another peer.
 */
const LINGER_MS = 10_000
/** How long the search can go without results before the user is told that it is still running. */
const SEARCH_NOTICE_MS = 5_000

/** Downloads a file or folder with a temporary peer, and returns the exit code. */
export async function getAsTemporaryPeer(
  context: CommandContext,
  target: Target,
  options: Options,
): Promise<number> {
  // Fail early, before opening any port.
  if (options.output !== '-') await wantedPlace(context.io.cwd, nameOfTarget(target), options)
  const peer = await startFetcher(context, target)
  const saved = await saveWithPeer(peer, context, target, options, {})
  if (saved === undefined) return 0
  const code = reportSaved(context, saved.written, saved.summary, target)
  await keepServing(context, peer)
  return code
}

/** Downloads a file or folder with a running temporary peer. Returns undefined for `-o -`. */
export async function saveWithPeer(
  peer: TemporaryPeer,
  context: CommandContext,
  target: Target,
  options: Options,
  { nameId, savedAt }: EarlierVersions,
): Promise<SavedDownload | undefined> {
  const force = options.force === true || savedAt !== undefined
  const output = options.output as string | undefined
  if (output === '-') return void (await catAsTemporaryPeer(context, target, {}, peer))
  const wanted = savedAt ?? (await wantedPlace(context.io.cwd, nameOfTarget(target), options))
  const { reader, found } = await find(context, peer, target)
  const { kind, sizeBytes } = found
  const cid = formatCid(found.cid)
  const path = savedAt ?? (await placeForTarget(target, { wanted, output, force }, kind))
  await refuseOverwrite(path, force, kind)
  context.progress.start('fetching')
  const from = downloaderOf(reader)
  const init = { sizeBytes, path, force, nameId, reusesChunks: true }
  const { maxEntries } = context.settings.get
  if (kind === 'directory') await reader.checkFolder(found.cid, maxEntries)
  const written =
    kind === 'directory'
      ? await writeFolder(context, from, { ...init, folder: folderOf(reader, cid), maxEntries })
      : await writeFile(context, from, { ...init, cid }).then(() => ({ sizeBytes, leftOut: [] }))
  const summary = { cid, path, resumedBytes: from.resumedBytes, peers: reader.peers(), kind }
  return { written, summary }
}

/** Keeps a peer running for a short time while other fetchers are downloading from it. */
export async function keepServing(context: CommandContext, peer: TemporaryPeer): Promise<void> {
  if (!peer.isNeeded) return
  context.progress.waiting('sending the last chunks to other fetchers; it is safe to press Ctrl-C')
  const deadline = new Deadline(LINGER_MS, { signal: context.signal })
  await peer.whenUnneeded({ signal: deadline.signal }).finally(() => deadline.clear())
}

/**
 * Fetches a file, or a byte range of it, with a temporary peer and writes it to stdout.
 *
 * @param peer the peer to use, if one is already running
 */
export async function catAsTemporaryPeer(
  context: CommandContext,
  target: Target,
  range: { offset?: number; length?: number },
  peer?: TemporaryPeer,
): Promise<number> {
  const { reader, found } = await find(context, peer, target)
  if (found.kind === 'directory')
    throw usageError(`${formatCid(found.cid)} is a folder`, 'save it with: dps-node get TICKET')
  const options = { ...range, signal: context.signal }
  await toStdout(context, downloaderOf(reader).download(formatCid(found.cid), options))
  return 0
}

/** Lists a folder with a temporary peer. Like the API, it yields one entry without a name for a file. */
export async function* listWithPeer(context: CommandContext, target: Target, peer?: TemporaryPeer) {
  const { reader, found } = await find(context, peer, target)
  const { kind, sizeBytes } = found
  const cid = formatCid(found.cid)
  if (kind === 'directory') yield* folderOf(reader, cid).entries()
  else yield { name: '', kind, cid, sizeBytes, target: '' }
}

/** Describes a file or folder with a temporary peer. */
export async function statWithPeer(
  context: CommandContext,
  target: Target,
  peer?: TemporaryPeer,
): Promise<ContentShape> {
  const { found } = await find(context, peer, target)
  return shapeOf(found.cid, found)
}

/** Loads the target's manifest. It starts a peer unless one is given. */
async function find(context: CommandContext, running: TemporaryPeer | undefined, target: Target) {
  const peer = running ?? (await startFetcher(context, target))
  const { cid, names, publisher, holders = [] } = target
  const { signal, settings } = context
  context.progress.waiting('looking for peers that have it')
  const timeoutMs = outageTimeoutMs(context)
  const onOutage = () => context.noteAsIs(`note: ${outageNotice(timeoutMs).message}`)
  const reader = peer.open(parseCid(cid), {
    publisher,
    holders,
    timeoutMs: settings.get.timeoutMs,
    outage: timeoutMs > 0 ? { timeoutMs, onOutage } : undefined,
    signal,
  })
  const notice = setTimeout(() => {
    const what = publisher
      ? 'the publisher is not responding'
      : 'no peer with this CID has been found yet'
    const isFound =
      reader.peers().length > 0 || (publisher && peer.host.isConnected(publisher.peerId))
    if (!isFound) context.noteAsIs(`note: ${what}; still searching`)
  }, SEARCH_NOTICE_MS)
  try {
    return { reader, found: await reader.resolve(parseCid(cid), names) }
  } catch (error) {
    throw reader.peers().length === 0 ? searchError(peer, target, error) : error
  } finally {
    clearTimeout(notice)
  }
}

/**
 * Creates an error that explains why no peer provided the target's root block. Unrelated errors are
 * returned unchanged.
 */
function searchError({ host }: TemporaryPeer, target: Target, cause: unknown) {
  const { publisher, holders = [] } = target
  const { code, message } = toDpsError(cause)
  if (code !== 'NOT_FOUND' && code !== 'UNAVAILABLE') return cause
  if (publisher === undefined) {
    const hint =
      'use the ticket that publish printed, or specify a peer with: --bootstrap MULTIADDR'
    return new DpsError(code, `${message}. Tried: ${host.describeSearch()}`, { cause, hint })
  }
  const what = host.isConnected(publisher.peerId)
    ? 'the publisher no longer offers it'
    : `the publisher is not responding at ${publisher.addrs.join(', ') || 'any address'}`
  const ofHolders = holders.map(({ peerId, addrs }) =>
    host.isConnected(peerId)
      ? `, the holder ${peerId} did not send it`
      : `, the holder at ${addrs.join(', ')} is not responding`,
  )
  return new DpsError(
    code,
    `${what}${ofHolders.join('')}, and no other peer has it. Also tried: ${host.describeSearch()}`,
    {
      cause,
      hint: 'check that publish is still running, that both machines are on the same network, and that no firewall blocks it',
    },
  )
}

function downloaderOf(reader: TemporaryReader) {
  const running = new RunningOperations()
  const downloader = {
    /** Number of bytes reused from earlier, interrupted downloads. */
    resumedBytes: 0,
    async download(cid, { signal, ...range }: Parameters<Downloader['download']>[1] = {}) {
      const body = streamEvents<Uint8Array>(
        (push, signal) => {
          const consume = async (bytes: Uint8Array) => push(copyOf(bytes))
          return reader.read(parseCid(cid), { ...range, signal, consume })
        },
        signal,
        running,
      )
      return { body }
    },
    writeTo: (cid, { paths, write, ...range }) =>
      reader.read(parseCid(cid), { ...range, file: { paths }, consume: write }),
    noteResumed(bytes) {
      downloader.resumedBytes += bytes
    },
    chunks: (cid) => reader.chunks(parseCid(cid)),
    readSmallFiles: (cids) =>
      Promise.all(cids.map((cid) => reader.readSmall(parseCid(cid), SMALL_FILE_BYTES_MAX))),
  } satisfies Downloader & { resumedBytes: number }
  return downloader
}

function folderOf(reader: TemporaryReader, cid: string): Folder {
  return {
    source: cid,
    async *entries() {
      for await (const entry of reader.entries(parseCid(cid))) {
        yield entry.kind === 'symlink'
          ? { ...entry, cid: '' }
          : { ...entry, cid: formatCid(entry.cid), target: '' }
      }
    },
    folder: (entry) => folderOf(reader, entry.cid),
  }
}
