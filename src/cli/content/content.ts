/**
 * The `ls`, `stat`, `pin`, `gc` and `verify` commands.
 *
 * `ls`, `stat` and `pin` accept either a path on the drive or a CID. This file handles CIDs and
 * tickets, and passes paths on to the namespace commands and to `kept-folders.ts`. A CID is parsed
 * before connecting, so that a typo fails without starting a node. For a ticket, the node is also
 * asked to connect to the publisher in the background.
 *
 * The commands connect with `context.node()`, so they also work on the data directory of a stopped
 * node, although they then can't fetch from peers. `ls` and `stat` use a temporary peer whenever `get`
 * would.
 *
 * Long operations stream events from the node and end with a summary. A stream that ends without
 * its summary is reported as an error, so that an interrupted fetch, garbage collection or
 * verification is never mistaken for a complete one. `followFetch` and `reportVerify` display these
 * streams, and are shared with `get` and `scrub run`.
 */

import type {
  FetchEvent,
  Init,
  LeasedSpace,
  PinAddRequest,
  PinListResponse,
  VerifyEvent,
} from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { isClusterPath } from '../../client/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { introducePublisher } from '../api/fetching.js'
import { memberNames } from '../api/node-names.js'
import { canonicalCid, parseAnyTarget, parseTarget, type Target } from '../api/target.js'
import { TICKET_PREFIX } from '../api/ticket.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { listPath, statPath } from '../namespace/show.js'
import { shapeJson, shapeRows, statJson, statScreen } from '../namespace/stat.js'
import { EXIT_PARTIAL, tilde, usageError } from '../output/errors.js'
import { count, humanBytes, localMinute, shown } from '../output/format.js'
import { skippedField, warnOfSkipped } from '../output/skipped-disks.js'
import { askingIfReduced, confirmLoss } from '../questions.js'
import { listChunks } from './chunks.js'
import { keepFolder, listKeptFolders, releaseFolder } from './kept-folders.js'
import {
  followRequestOf,
  type GivenName,
  givenNameOf,
  isPinOf,
  namedTicketOf,
  printFollowed,
  unpinnedNameJson,
  unpinnedNameText,
} from './name-pins.js'
import {
  guessableNoteOf,
  isEndedPin,
  pinJson,
  pinLabel,
  withdrawalJson,
  withdrawalNotes,
} from './pin-wording.js'
import { readTarget } from './read-target.js'

/** Runs `ls`: lists a path on the drive, or the entries under a CID. */
export const ls: CliCommand = async (context, [given = '/'], options) => {
  const long = options.long === true
  if (isClusterPath(String(given))) {
    await listPath(context, String(given), { long, options })
    return
  }
  await readTarget(context, await parseAnyTarget(String(given)), {
    hintFor: (other) => (long ? `run: dps-node ls -l ${other}` : `run: dps-node ls ${other}`),
    async withNode(target) {
      const { client } = await context.node()
      const request = { cid: target.ref, timeoutMs: context.settings.get.timeoutMs }
      context.progress.waiting(lookingFor(target.cid))
      const entries = client.content.list(request, { signal: context.signal })
      await printEntries(context, target, entries, long)
    },
    async withPeer(target, peer) {
      const { listWithPeer } = await import('./temporary-get.js')
      await printEntries(context, target, listWithPeer(context, target, peer), long)
    },
  })
}

async function printEntries(
  context: CommandContext,
  target: Target,
  entries: AsyncIterable<{
    name: string
    kind: string
    cid: string
    sizeBytes: number
    target: string
  }>,
  long: boolean,
): Promise<void> {
  for await (const entry of entries) {
    const { kind, cid, sizeBytes } = entry
    // Listing a file returns a single entry without a name, so fall back to the last component of
    // the given path.
    const name = entry.name || (target.names.at(-1) ?? '')
    if (context.json) {
      const link = kind === 'symlink' ? { target: entry.target } : {}
      context.value({ name, kind, cid, sizeBytes, ...link })
      continue
    }
    const mark = kind === 'directory' ? '/' : ''
    const arrow = kind === 'symlink' ? ` -> ${shown(entry.target)}` : ''
    const called = name === '' ? '' : ` ${context.bold(shown(name))}${mark}${arrow}`
    const label = `${cid === '' ? '-' : cid}${called}`
    context.line(long ? `${longPrefix(kind, sizeBytes)}  ${label}` : label)
  }
}

/** Returns the progress message to show while searching for a CID. */
export function lookingFor(cid: string): string {
  return `looking for ${cid.slice(0, 12)}…`
}

/**
 * Formats the kind and size columns of a long listing. The widths are fixed because entries are
 * printed as they arrive.
 */
function longPrefix(kind: string, sizeBytes: number): string {
  return `${kind.padEnd(9)}  ${humanBytes(sizeBytes).padStart(9)}`
}

/**
 * Maximum number of pins that are sorted by name. Longer lists are printed unsorted to limit memory
 * use.
 */
const SORTED_MAX = 10_000

async function* sortedByName(
  pins: AsyncIterable<PinListResponse>,
): AsyncGenerator<PinListResponse> {
  let first: PinListResponse[] | undefined = []
  for await (const pin of pins) {
    if (first === undefined) yield pin
    else if (first.push(pin) > SORTED_MAX) {
      yield* first
      first = undefined
    }
  }
  const key = ({ name, cid }: PinListResponse) => `${name}\0${cid}`
  yield* first?.sort((a, b) => (key(a) < key(b) ? -1 : 1)) ?? []
}

async function listPins(context: CommandContext, long: boolean): Promise<void> {
  await listKeptFolders(context)
  const { client } = await context.node()
  const pins = client.content.pinList({ withEnded: true }, { signal: context.signal })
  const notes = new Set<string | undefined>()
  for await (const pin of sortedByName(pins)) {
    if (context.json) {
      context.value(pinJson(pin))
      continue
    }
    const ends = pin.expiresAt === '' ? '' : `  until ${pin.expiresAt}`
    const label = pinLabel(pin)
    context.line(long ? `${longPrefix(pin.kind, pin.sizeBytes)}  ${label}${ends}` : label)
    notes.add(guessableNoteOf(pin))
  }
  for (const note of notes) if (note !== undefined) context.note(note)
}

/**
 * Timeout for `stat` of a CID. It is longer than the API's default of one minute because the node
 * reads every manifest in a folder.
 */
export const STAT_MS_MAX = 3600 * 1000

/**
 * Runs `stat`: prints details about a path on the drive or a CID, or lists a file's chunks with
 * `--chunks`.
 */
export const stat: CliCommand = async (context, [given], options) => {
  if (options.chunks === true) {
    await listChunks(context, String(given), options)
    return
  }
  if (isClusterPath(String(given))) {
    await statPath(context, String(given), options)
    return
  }
  await readTarget(context, await parseAnyTarget(String(given)), {
    hintFor: (other) => `run: dps-node stat ${other}`,
    async withNode(target) {
      const { client } = await context.node()
      context.progress.waiting(lookingFor(target.cid))
      const answer = await client.content.stat(
        { cid: target.ref, timeoutMs: context.settings.get.timeoutMs },
        { signal: context.signal, timeoutMs: STAT_MS_MAX },
      )
      if (context.json) context.value(statJson(answer))
      else statScreen(context, answer, await memberNames(context))
    },
    async withPeer(target, peer) {
      const shape = await (await import('./temporary-get.js')).statWithPeer(context, target, peer)
      if (context.json) context.value(shapeJson(shape))
      else shapeRows(context, shape)
    },
  })
}

/**
 * Runs `pin add`: fetches and pins each given CID or ticket. For a path on the drive, it keeps a
 * local copy of that folder.
 */
export const pinAdd: CliCommand = async (context, [given], options) => {
  const named = await Promise.all((given as string[]).map(namedTicketOf))
  const follows = named.flatMap((target) => (target ? followRequestOf(target, options) : []))
  if (options.maxSize !== undefined && follows.length === 0)
    throw usageError('--max-size applies only to a ticket from publish --as')
  const targets = (given as string[]).filter((_, i) => named[i] === undefined)
  for (const path of targets.filter(isClusterPath)) await keepFolder(context, path, options)
  const cids = await Promise.all(targets.filter((each) => !isClusterPath(each)).map(canonicalCid))
  for (const ticket of targets.filter((each) => each.startsWith(TICKET_PREFIX)))
    await introducePublisher(context, await parseTarget(ticket))
  const pin = {
    name: (options.name as string | undefined) ?? '',
    ttlMs: (options.ttl as number | undefined) ?? 0,
    policy: (options.policy as string | undefined) ?? '',
  }
  for (const cid of cids) {
    const summary = await pinContent(context, cid, pin, options)
    if (context.json) context.value({ event: 'pinned', ...summary })
    else context.line(`pinned ${cid}`)
  }
  for (const target of named.filter((each) => each !== undefined)) {
    const request = followRequestOf(target, options)
    const summary = await pinContent(context, '', request).catch(async (error) => {
      throw await (await import('./older-version.js')).followError(context, target, error)
    })
    await printFollowed(context, request.follow, summary)
  }
}

/** Fetches and pins a CID while showing progress, and returns the summary of the fetch. */
export async function pinContent(
  context: CommandContext,
  cid: string,
  pin: Pick<Init<PinAddRequest>, 'name' | 'ttlMs' | 'policy' | 'follow'>,
  options: Options = {},
): Promise<FetchResult> {
  const { client } = await context.node()
  const { timeoutMs, maxEntries } = context.settings.get
  const { progressHz, signal } = context
  const request = { ...pin, cid, timeoutMs, maxEntries, progressHz }
  const label = `pinning ${shown(pin.follow?.label ?? `${cid.slice(0, 12)}…`)}`
  return askingIfReduced(context, options, (choice) =>
    followFetch(context, client.content.pinAdd({ ...request, ...choice }, { signal }), label),
  )
}

export interface FetchResult {
  cid: string
  kind: string
  sizeBytes: number
  resumedBytes: number
  peers: string[]
}

/** Displays the progress events of a fetch, and returns its final summary. */
export async function followFetch(
  context: CommandContext,
  events: AsyncIterable<FetchEvent>,
  label: string,
  onProgress?: (doneBytes: number, totalBytes: number) => void,
  onFolder?: (progress: { cid: string; sizeBytes: number; storedBytes: number }) => void,
): Promise<FetchResult> {
  context.progress.start(label)
  context.progress.waiting(`${label}: looking for peers that have it`)
  let result: FetchResult | undefined
  for await (const { event } of events) {
    if (event.case === 'progress') {
      const { doneBytes, totalBytes } = event.value
      context.progress.update(doneBytes, totalBytes)
      onProgress?.(doneBytes, totalBytes)
    } else if (event.case === 'folder') {
      onFolder?.(event.value)
    } else if (event.case === 'notice') {
      context.noteAsIs(`note: ${event.value.message}`)
    } else if (event.case === 'summary') {
      const { cid, kind, sizeBytes, resumedBytes, peers } = event.value
      result = { cid, kind, sizeBytes, resumedBytes, peers }
    }
  }
  context.progress.clear()
  if (result === undefined) throw incompleteStreamError()
  return result
}

/**
 * Runs `pin rm`: unpins each given CID and path. If one of them wasn't pinned, the rest are still
 * processed and the command then fails with NOT_FOUND (exit code 4).
 */
export const pinRemove: CliCommand = async (context, [given]) => {
  const targets = await Promise.all(
    (given as string[]).map(async (each) =>
      isClusterPath(each) ? each : ((await givenNameOf(each)) ?? canonicalCid(each)),
    ),
  )
  let failure: unknown
  for (const target of targets) {
    const isPath = typeof target === 'string' && isClusterPath(target)
    await (isPath ? releaseFolder(context, target) : unpin(context, target)).catch((error) => {
      failure ??= error
    })
  }
  if (failure !== undefined) throw failure
}

async function unpin(context: CommandContext, target: string | GivenName): Promise<void> {
  const { client } = await context.node()
  const request = typeof target === 'string' ? { cid: target } : target
  const removed = await client.content.pinRemove(request, { signal: context.signal })
  const { isStillPublic, names } = removed
  const cid = 'cid' in request ? request.cid : names[0]!.newest!.cid
  if (context.json)
    context.value({
      event: 'unpinned',
      cid,
      ...unpinnedNameJson(names),
      ...withdrawalJson(removed),
    })
  else {
    if ('cid' in request) context.line(`unpinned ${cid}`)
    for (const named of names) context.line(unpinnedNameText(named))
    for (const note of withdrawalNotes(removed)) context.note(note)
    if (names.some(({ isOwn }) => isOwn))
      context.note(
        'note: followers stop serving it when they hear of its end, from your node or from each other',
      )
  }
  if (isStillPublic) {
    context.note(
      'note: anyone can still fetch it, because another pin or a public folder includes it; list the pins with: dps-node pin ls',
    )
  }
}

/**
 * Runs `pin ls`: lists all pins, or the pin of one CID. Fails with NOT_FOUND if that CID isn't
 * pinned.
 */
export const pinList: CliCommand = async (context, [given], options) => {
  if (given === undefined) {
    await listPins(context, options.long === true)
    return
  }
  const name = await givenNameOf(String(given))
  const cid = name?.label ?? (await canonicalCid(String(given)))
  const { client } = await context.node()
  let ended = ''
  for await (const pin of client.content.pinList({ withEnded: true }, { signal: context.signal })) {
    if (name ? !isPinOf(name, pin) : pin.cid !== cid || pin.named?.version === 0) continue
    if (isEndedPin(pin)) {
      ended = `; its copy is ${pin.state} and no longer served`
      continue
    }
    if (context.json) return context.value(pinJson(pin))
    context.line(pinLabel(pin))
    const note = guessableNoteOf(pin)
    if (note !== undefined) context.note(note)
    return
  }
  throw new DpsError('NOT_FOUND', `${shown(cid)} is not pinned${ended}`)
}

const BY_REWRITING = 'of deleted files by rewriting the files that were stored with them'

/**
 * Runs `gc`: frees unreferenced chunks, compacts the space of deleted files, and reports the space that unfinished transfers still hold.
 */
export const gc: CliCommand = async (context, _args, options) => {
  const dryRun = options.dryRun === true
  const request = { dryRun, former: options.former === true, all: options.all === true }
  const { client } = await context.node()
  // The confirmation needs a dry run, which fails if a file from a former cluster is corrupt.
  // `--force` skips it, so that the space can still be freed.
  if (request.former && !dryRun && options.force !== true) await confirmFormer(context)
  context.progress.start('checking')
  let wasCompacting = false
  for await (const { event } of client.content.collect(request, { signal: context.signal })) {
    if (event.case === 'progress') {
      const { checked, total, isCompacting } = event.value
      if (isCompacting !== wasCompacting)
        context.progress.start(isCompacting ? 'compacting' : 'checking')
      wasCompacting = isCompacting
      if (isCompacting) context.progress.update(checked, total)
      else context.progress.updateCount(checked, total, 'chunks')
    } else if (event.case === 'summary') {
      const { chunks, bytes, reclaimedBytes, leased, formerContents } = event.value
      const { compactedBytes, uncompactedBytes, compactionFailure } = event.value
      if (formerContents > 0) context.note(`note: not counted: ${formerText(formerContents)}`)
      if (context.json) {
        const kept = leased.map(leasedJson)
        context.value({
          event: 'summary',
          chunks,
          bytes,
          reclaimedBytes,
          ...(compactedBytes + uncompactedBytes > 0 && { compactedBytes, uncompactedBytes }),
          dryRun,
          leased: kept,
          ...skippedField(event.value),
        })
      } else {
        const what = `${count(chunks, 'chunk')}, ${humanBytes(bytes)}`
        const back = dryRun ? '' : ` (${humanBytes(reclaimedBytes)} of disk space reclaimed)`
        // After a compaction, the freed chunks include the old form of files that still exist.
        if (compactedBytes === 0) context.line(`${dryRun ? 'would free' : 'freed'} ${what}${back}`)
        else
          context.line(
            `reclaimed ${humanBytes(compactedBytes)} ${BY_REWRITING}; freed ${what}, including their old form`,
          )
        if (dryRun && uncompactedBytes > 0)
          context.line(`would reclaim ${humanBytes(uncompactedBytes)} ${BY_REWRITING}`)
        noteLeased(context, leased)
      }
      if (compactionFailure !== '' && uncompactedBytes > 0)
        context.noteAsIs(
          `warning: ${humanBytes(uncompactedBytes)} of deleted files can't be reclaimed now: ${compactionFailure}`,
        )
      return warnOfSkipped(context, event.value)
    }
  }
  throw incompleteStreamError()
}

async function confirmFormer(context: CommandContext): Promise<void> {
  const { client } = await context.node()
  const call = { signal: context.signal }
  let contents = 0
  for await (const { event } of client.content.collect({ former: true, dryRun: true }, call))
    if (event.case === 'summary') {
      contents = event.value.formerContents
      // A disk that can't be asked now may still respond to the deletion.
      if (warnOfSkipped(context, event.value) !== 0) {
        throw new DpsError('UNAVAILABLE', 'could not count what would be deleted on every disk', {
          hint: 'to delete it anyway, add: --force',
        })
      }
    }
  if (contents === 0) return
  await confirmLoss(context, {
    warning: `this permanently deletes ${formerText(contents)}. They may be the last copies`,
    force: false,
    hint: 'if no cluster needs them anymore, delete them with: --force',
  })
}

function formerText(contents: number): string {
  return `${count(contents, 'file or part of a file', 'files or parts of files')} stored here by previous clusters, or before a restore`
}

function leasedJson({ purpose, subject, chunks, bytes, untilMs, isRunning }: LeasedSpace) {
  const until = isRunning ? null : new Date(untilMs).toISOString()
  const cid = purpose === 'get' ? subject : null
  const path = purpose === 'publish' && subject !== '' ? subject : null
  return { purpose, cid, path, chunks, bytes, until }
}

/** Prints how much space is held by running or interrupted transfers, and how to free it. */
function noteLeased(context: CommandContext, leased: readonly LeasedSpace[]): void {
  for (const { purpose, subject, bytes, untilMs, isRunning } of leased) {
    const what = `${purpose}${subject === '' ? '' : ` of ${subject}`}`
    const why = isRunning
      ? `a running ${what}`
      : `an interrupted ${what}, until ${localMinute(untilMs)}`
    context.noteAsIs(`note: ${humanBytes(bytes)} kept for ${why}`)
  }
  if (leased.every(({ isRunning }) => isRunning)) return
  context.note('hint: free it now with: dps-node gc --all')
}

/**
 * Runs `verify`: checks stored chunks against their hashes, and repairs them with `--repair`. Exits
 * with code 3 if corrupt chunks remain, a disk was skipped or files are unreadable. Repaired chunks
 * are listed but don't count as a failure.
 */
export const verify: CliCommand = async (context, [given], options) => {
  const cid = given === undefined ? '' : await canonicalCid(String(given))
  const repair = options.repair === true
  const acceptsLoss = options.force === true
  if (acceptsLoss && (!repair || options.quick === true))
    throw usageError('--force requires --repair and cannot be used with --quick')
  if (options.quick === true) {
    if (given !== undefined) throw usageError('--quick checks the whole cluster, not a single CID')
    return (await import('./check-copies.js')).checkCopies(context)
  }
  const { client, offline } = await context.node({ repair, reportsDamage: true, acceptsLoss })
  if (acceptsLoss && !offline)
    throw usageError('--force works only on a stopped node', 'on its machine, run: dps-node stop')
  const request = { cid, repair, progressHz: context.progressHz }
  const events = client.content.verify(request, { signal: context.signal })
  const { remaining, code } = await reportVerify(context, events)
  if (remaining > 0 && !context.json) {
    context.note(`hint: ${repairHint({ repair, offline })}`)
  }
  if (remaining > 0 || cid !== '') return code
  // Even if all chunks on this node are intact, some of the cluster's files may be unreadable.
  const { reportUnreadable } = await import('./lost-files.js')
  return (await reportUnreadable(context)) ? EXIT_PARTIAL : code
}

/**
 * Displays the progress and results of a verification. Returns the number of chunks that are still
 * corrupt, and the exit code.
 */
export async function reportVerify(
  context: CommandContext,
  events: AsyncIterable<VerifyEvent>,
): Promise<{ remaining: number; code: number }> {
  context.progress.start('verifying')
  for await (const { event } of events) {
    if (event.case === 'progress') {
      const { checked, total, bytes } = event.value
      context.progress.updateCount(checked, total, `chunks, ${humanBytes(bytes)}`)
    } else if (event.case === 'damaged') {
      const { cid, reason, repaired, files, disk } = event.value
      if (context.json)
        context.value({ event: 'damaged', cid, reason, repaired, files, ...(disk && { disk }) })
      else {
        const where = disk === '' ? '' : ` on ${shown(tilde(disk))}:`
        const outcome = `${shown(reason)}${repaired ? ' (repaired)' : ''}`
        context.line(`damaged ${cid}${where} ${outcome}${needed(files)}`)
      }
    } else if (event.case === 'summary') {
      const { checked, damaged, repaired, pending, skippedDisks } = event.value
      const later = pending > 0 ? `, ${pending} still being fetched` : ''
      const totals = `${count(checked, 'chunk')} checked, ${damaged} damaged, ${repaired} repaired${later}`
      const paths = skippedDisks.map(({ path }) => shown(tilde(path))).join(', ')
      const summary = {
        checked,
        damaged,
        repaired,
        ...(pending > 0 && { pending }),
        ...skippedField(event.value),
      }
      if (context.json) context.value({ event: 'summary', ...summary })
      else context.line(paths === '' ? totals : `${totals}; not fully checked: ${paths}`)
      const code = warnOfSkipped(context, event.value)
      return { remaining: damaged - repaired, code: damaged > repaired ? EXIT_PARTIAL : code }
    }
  }
  throw incompleteStreamError()
}

function repairHint({ repair, offline }: { repair: boolean; offline: boolean }): string {
  if (!repair) return 'fetch damaged chunks from other peers with: dps-node verify --repair'
  if (!offline)
    return 'try again when a peer that has the missing chunks is connected, or upload these files again from another copy'
  return 'only a running node can fetch from other peers; start one with: dps-node'
}

function needed(files: readonly string[]): string {
  return files.length === 0 ? '' : `, needed by ${files.map(shown).join(', ')}`
}
