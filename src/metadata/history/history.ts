/**
 * The metadata history as the API uses it: lists, compares, searches, verifies, exports and
 * restores sealed states, creates new blocks, and manages retention and purges.
 *
 * The history has two parts. The signed blocks are in the replicated state, so every member has all
 * of them. The pages of the sealed states are in each member's own page store, and are kept only
 * while the retention rule requires it. A block can therefore exist without its state. Callers get
 * NOT_FOUND if the cluster no longer keeps the state, and UNAVAILABLE if this node has yet to
 * receive it.
 *
 * Queries read the local replica and accept stale results, so that the history can be inspected and
 * exported without a quorum. Changes go through the metadata client as ordinary commands. A restore
 * seals the current state first, so that the restore itself can be reverted. A purge seals
 * afterwards, so that the chain records it.
 *
 * An operation that reads pages keeps the store open (`openStates`) until it finishes, which
 * prevents those pages from being deleted underneath it. The exception is `stateAt`, whose view
 * outlives the call and may fail once its state is released.
 *
 * Pages are read synchronously, so the searches, comparisons and checks are generators that this
 * file runs in slices of about two milliseconds. This keeps the event loop responsive on large
 * namespaces.
 */

import {
  type AbortOptions,
  type Clock,
  confirmedNow,
  DpsError,
  delay,
  systemClock,
  withDeadline,
  yieldEvery,
} from '../../base/index.js'
import { type ChainFault, type ChainSummary, checkChain } from '../../signed-history/index.js'
import type { Metadata, ReadOptions } from '../client/index.js'
import { isSameFile, purges } from '../contents/index.js'
import {
  isInScope,
  namesOfPath,
  ROOT_DIRECTORY,
  type ScopeOptions,
  statEntry,
} from '../namespace/index.js'
import type { CurrentReplica, PageStore, SealedVersion } from '../replica/index.js'
import {
  agreedRoot,
  blockAt,
  blocksBelow,
  checkLock,
  lastHeight,
  newSeal,
  noteAt,
  type Retention,
  type RetentionRule,
  readSeal,
  releasedBlocks,
  retainedBlocks,
  retentionOf,
  SEAL_KEY,
  type SignedBlock,
} from '../seals/index.js'
import type { Caller, CallerOptions, Change, View } from '../state-machine/index.js'
import { outsidePastScope, pastScope, seesWholePast } from '../users/index.js'
import { blocksToCheck } from './checked-blocks.js'
import { diffStates } from './diff.js'
import { exportLines } from './export.js'
import { type FoundContent, findFiles, findPath, type KeptState } from './find.js'
import type { MemberKeys } from './member-keys.js'
import { findMissing, type SealedContents } from './missing-contents.js'
import { SealedView } from './past-view.js'
import { type Purged, type PurgeRequest, purgeFiles } from './purge.js'
import { type Restored, restorePath } from './restore.js'
import type { NamesakeOptions } from './restore-places.js'
import { SIGNING_MS } from './seal-schedule.js'

export interface HistoryComponents {
  metadata: Metadata
  current: CurrentReplica
  /**
   * The source of cluster time.
   *
   * @default this machine's clock
   */
  clock?: Pick<Clock, 'now' | 'confirmedNow'>
  /** Peer id of this node. */
  peerId: string
  memberKeys?: Pick<MemberKeys, 'current'>
  /**
   * Returns the ids of the files that their last holders have reported as lost.
   *
   * @default none
   */
  reportedLost?: () => readonly Uint8Array[]
}

export type HistoryVerifyEvent =
  | ({ type: 'damaged' } & ChainFault)
  | { type: 'purged'; fileId: Uint8Array; timeMs: number; by: string }
  | ({ type: 'summary'; next?: number } & ChainSummary)

/** A block, and whether the caller may read only part of its state. */
type VisibleBlock = SignedBlock & { isPartlyHidden?: true }

type VerifyOptions = AbortOptions & { share?: number; from?: number | undefined; days?: number }

interface OpenStates {
  view: View
  store: PageStore
  done(): void
}

const HASH_CHARS_MIN = 6
const ISO_TIME = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/
/**
 * Interval at which an export polls for the newest sealed state. It polls up to `STATE_POLLS_MAX`
 * times, or five seconds in total.
 */
const STATE_POLL_MS = 50
const STATE_POLLS_MAX = 100
/**
 * Number of pages to verify before yielding to the event loop. Verifying this many takes about two
 * milliseconds.
 */
const TURN_PAGES = 32
/** How long a throttled verification (see the `share` option) runs between pauses. */
const VERIFY_BURST_MS = 200
/**
 * Number of rows to compare before yielding to the event loop. Comparing this many takes about two
 * milliseconds.
 */
const TURN_ROWS = 128

/**
 * Gives access to the cluster's metadata history: its chain of blocks and the sealed states that
 * this node stores.
 */
export class History {
  readonly #components: HistoryComponents

  constructor(components: HistoryComponents) {
    this.#components = components
  }

  /**
   * Yields the blocks in pages, newest first. Omits those of which the caller may read nothing.
   *
   * @param options.before lists only the blocks below this height
   */
  async *list(
    options: AbortOptions & CallerOptions & { before?: number; limit?: number } = {},
  ): AsyncGenerator<VisibleBlock[], void, undefined> {
    const { before = Number.MAX_SAFE_INTEGER, caller, ...others } = options
    const view = await this.#read(options)
    for await (const page of blocksBelow(view, before, others)) {
      const visible = page.flatMap((block) => visibleBlock(view, caller, block) ?? [])
      if (visible.length > 0) yield visible
    }
  }

  /**
   * Looks up a block by height, hash or time.
   *
   * @param name a height, a prefix of a block's hash, or a time (ISO 8601, or in the form
   *   `5000ms ago`). A time selects the last block up to that time whose state is retained
   * @throws NOT_FOUND if there is no such block, or if the caller may read nothing of it
   * @throws INVALID_ARGUMENT if the prefix matches several hashes
   */
  async show(name: string, options: AbortOptions & CallerOptions = {}): Promise<VisibleBlock> {
    const view = await this.#read(options)
    const block = visibleBlock(view, options.caller, await this.#blockNamed(view, name, options))
    if (block === undefined) throw outsidePastScope('your folders')
    return block
  }

  async #blockNamed(view: View, name: string, options: AbortOptions): Promise<SignedBlock> {
    if (ISO_TIME.test(name)) return blockUntil(view, Date.parse(name))
    const [, agoMs] = /^(\d{1,15})ms ago$/.exec(name) ?? []
    const { clock = systemClock } = this.#components
    if (agoMs !== undefined) return blockUntil(view, Math.max(0, clock.now() - Number(agoMs)))
    const found = /^\d{1,15}$/.test(name) ? blockAt(view, Number(name)) : undefined
    const block = found ?? (await blockByHash(view, name, options))
    if (block !== undefined) return block
    throw new DpsError('NOT_FOUND', `there is no block ${name}`, {
      hint: 'list the blocks with: dps-node history ls',
    })
  }

  /**
   * Returns a view of the namespace as it was sealed in a block. Once the cluster no longer retains
   * that state, reading from the view may fail with DATA_LOSS.
   *
   * @throws NOT_FOUND if there is no such block
   * @throws UNAVAILABLE if this node doesn't have the block's state
   */
  async stateAt(height: number, options: AbortOptions = {}): Promise<View> {
    const opened = await this.openStates(options)
    opened.done()
    return new SealedView(opened.store, await this.#versionAt(height, opened, options))
  }

  /**
   * Yields the paths that differ between two blocks, in pages.
   *
   * @param to the height of the second block, or 0 for the newest block
   * @throws the errors of {@link stateAt}
   */
  async *diff(
    from: number,
    to: number,
    { scope, caller, ...options }: AbortOptions & ScopeOptions & CallerOptions = {},
  ): AsyncGenerator<Change[], void, undefined> {
    const opened = await this.openStates(options)
    try {
      const before = await this.#versionAt(from, opened, options)
      const newest = lastHeight(opened.view)
      const after = await this.#versionAt(to === 0 ? newest : to, opened, options)
      const turn = yieldEvery(TURN_ROWS)
      const page: Change[] = []
      const scopeAt = (state: View) =>
        caller ? pastScope(opened.view, caller, state.appliedIndex, state) : scope
      for (const change of diffStates(opened.store, before, after, scopeAt)) {
        if (change !== undefined) page.push(change)
        if (page.length === TURN_ROWS) yield page.splice(0)
        options.signal?.throwIfAborted()
        await turn()
      }
      if (page.length > 0) yield page
    } finally {
      opened.done()
    }
  }

  /**
   * Searches all retained states on this node. Given `fileId`, finds when and at which paths that
   * file existed. Given `path`, finds the file versions that existed there.
   *
   * @throws NOT_FOUND if none of the states contains the file or path
   */
  async find(
    { path, fileId }: { path?: string; fileId?: Uint8Array },
    options: AbortOptions & CallerOptions = {},
  ): Promise<FoundContent[]> {
    const { view, store, done } = await this.openStates(options)
    try {
      const states = keptStates(view, store, options.caller)
      const place = { directoryId: ROOT_DIRECTORY, names: namesOfPath(path ?? '/') }
      const steps =
        fileId === undefined
          ? findPath(store, states, { path: path ?? '/', place }, view)
          : findFiles(store, states, (file) => isSameFile(file.fileId, fileId))
      const found = await inTurns(steps, options)
      if (found.length > 0) return found
      throw new DpsError('NOT_FOUND', 'no block in the history contains this file', {
        hint: 'list the blocks with: dps-node history ls',
      })
    } finally {
      done()
    }
  }

  /**
   * Finds the files in retained states that can't be restored because the cluster no longer has
   * their data.
   */
  async contents(options: AbortOptions & CallerOptions = {}): Promise<SealedContents> {
    const { view, store, done } = await this.openStates(options)
    try {
      const lost = this.#components.reportedLost?.()
      const states = keptStates(view, store, options.caller)
      const found = await inTurns(findMissing(store, states, view, lost), options)
      const unreadStates = readableBlocks(view, options.caller).length - found.states
      return { ...found, unreadStates }
    } finally {
      done()
    }
  }

  /**
   * Opens this node's sealed states for reading, and protects them from deletion until the caller
   * calls `done`.
   *
   * @throws UNAVAILABLE while this node has no replica
   */
  async openStates(options: AbortOptions): Promise<OpenStates> {
    const view = await this.#read(options)
    const store = await this.#components.current.replica?.pages.open()
    if (store !== undefined) return { view, store, done: store.read() }
    throw new DpsError('UNAVAILABLE', 'this node has no metadata at the moment')
  }

  async #versionAt(
    height: number,
    { view, store }: OpenStates,
    options: AbortOptions,
  ): Promise<SealedVersion> {
    const { index, timeMs } = await this.#blockNamed(view, String(height), options)
    const version = store.versions.find((stored) => stored.index === index)
    if (version !== undefined) return version
    const time = new Date(timeMs).toISOString()
    if (!retainedBlocks(view).some((block) => block.height === height)) {
      throw new DpsError(
        'NOT_FOUND',
        `the history snapshot of block ${height} (${time}) has expired`,
        {
          hint: 'specify a time instead to use the nearest block, for example: dps-node ls / --at 7d',
        },
      )
    }
    throw new DpsError(
      'UNAVAILABLE',
      `this node doesn't have the history snapshot of block ${height} (${time}) yet`,
      {
        hint: 'it will fetch the snapshot from the other members; try again later, or use another member',
      },
    )
  }

  /**
   * Restores a path, and everything below it, to its state in a block. Entries that were added
   * since then are kept. The current state is sealed first, so that the restore can be reverted
   * too. If the restore fails partway, the entries restored so far remain.
   *
   * @param options.to a different path to restore to
   * @param options.version see {@link restorePath}
   * @throws the errors of {@link stateAt}
   * @throws NOT_FOUND if the path didn't exist in that block
   */
  async restore(
    height: number,
    path: string,
    {
      to = path,
      version,
      namesakes,
      ...options
    }: AbortOptions & CallerOptions & NamesakeOptions & { to?: string; version?: number } = {},
  ): Promise<Restored> {
    const { metadata, peerId } = this.#components
    const placeOf = (text: string) => ({ directoryId: ROOT_DIRECTORY, names: namesOfPath(text) })
    const places = { from: placeOf(path), to: placeOf(to), version }
    const opened = await this.openStates(options)
    try {
      const past = new SealedView(opened.store, await this.#versionAt(height, opened, options))
      if (!isInScope(pastScope(opened.view, options.caller, past.appliedIndex, past), path))
        throw outsidePastScope(path)
      statEntry(past, places.from)
      await this.seal(options)
      const now = await metadata.read(options)
      const { index, timeMs } = await this.show(String(height), options)
      const source = { metadata, peerId, past, now, moment: { index, timeMs, state: past } }
      return await restorePath(source, places, { ...options, namesakes })
    } finally {
      opened.done()
    }
  }

  /**
   * Seals the current state before a large deletion, without waiting for the signatures. Does
   * nothing if an earlier seal is still being signed.
   */
  async sealBefore(options: AbortOptions = {}): Promise<void> {
    const seal = readSeal(await this.#read(options))
    if (seal !== undefined && agreedRoot(seal) === undefined) return
    await this.#components.metadata.execute(newSeal(), options)
  }

  /**
   * Seals the metadata now and waits for the signed block. A block may still appear after a
   * failure, because the voters can sign it later.
   *
   * @returns the first block that includes all changes made before this call
   * @throws DEADLINE_EXCEEDED if the voters don't sign the block in time
   */
  async seal(options: AbortOptions = {}): Promise<SignedBlock> {
    const { index } = await this.#components.metadata.execute(newSeal(), options)
    const wait = (signal: AbortSignal) => this.#blockWith(index, signal)
    return withDeadline(SIGNING_MS, 'signing the block', wait, options)
  }

  async #blockWith(index: number, signal: AbortSignal): Promise<SignedBlock> {
    const { metadata } = this.#components
    for (;;) {
      let unfollow = () => {}
      const changed = new Promise<void>((resolve) => {
        unfollow = metadata.onApplied(() => resolve(), [SEAL_KEY])
        signal.addEventListener('abort', () => resolve(), { once: true })
      })
      try {
        const view = await metadata.read({ stale: true })
        const block = blockAt(view, lastHeight(view))
        if (block !== undefined && block.index >= index) return block
        await changed
        signal.throwIfAborted()
      } finally {
        unfollow()
      }
    }
  }

  /**
   * Verifies the blocks and the sealed states that this node has.
   *
   * @param options.share the maximum fraction of the time to spend working
   * @param options.days see {@link blocksToCheck}
   * @param options.from limits the check to the most recent blocks, the blocks with retained
   *   states, and a window starting at this height. The summary's `next` is then the height to
   *   continue from
   */
  async *verify({
    share = 1,
    from,
    days,
    ...options
  }: VerifyOptions = {}): AsyncGenerator<HistoryVerifyEvent, void, undefined> {
    const view = await this.#read(options)
    // Opening the store creates its files, which would needlessly wake the disk of an idle node.
    const opened = lastHeight(view) === 0 ? undefined : await this.openStates(options)
    try {
      const stateOf = ({ index }: { index: number }) => {
        const version = opened?.store.versions.find((stored) => stored.index === index)
        return opened && version && { pages: opened.store, root: version.root }
      }
      const { heights, next } = blocksToCheck(lastHeight(view), retainedBlocks(view), from, days)
      const steps = checkChain(notesAt(view, heights), stateOf, heights)
      const turn = yieldEvery(TURN_PAGES)
      let restedMs = performance.now()
      let step = steps.next()
      for (; !step.done; step = steps.next()) {
        if (step.value !== undefined) yield { type: 'damaged', ...step.value }
        options.signal?.throwIfAborted()
        await turn()
        const workedMs = performance.now() - restedMs
        if (share === 1 || workedMs < VERIFY_BURST_MS) continue
        await delay(workedMs * (1 / share - 1), options)
        restedMs = performance.now()
      }
      for (const purge of await purges(view)) if (!purge.isPart) yield { type: 'purged', ...purge }
      yield { type: 'summary', ...step.value, ...(from !== undefined && { next }) }
    } finally {
      opened?.done()
    }
  }

  /**
   * Yields the lines of an export file, which allows the blocks to be verified on any machine.
   *
   * @throws DATA_LOSS if the history is corrupt
   * @throws PERMISSION_DENIED if part of the past is hidden from the caller
   */
  async *export(
    options: AbortOptions & CallerOptions = {},
  ): AsyncGenerator<string[], void, undefined> {
    // Catch up first, because a block that another member has just sealed may not have arrived yet.
    // Without a quorum, fall back to the local blocks.
    await this.#components.metadata.read({ ...options, onStale: () => {} })
    const { view, store, done } = await this.openStates(options)
    try {
      if (!seesWholePast(view, options.caller)) {
        throw new DpsError('PERMISSION_DENIED', 'the history begins before you had access', {
          hint: 'an admin can export it',
        })
      }
      // Each member stores its copy of a state shortly after the seal. Wait for the newest one,
      // because a rebuild needs it.
      const newest = blockAt(view, lastHeight(view))
      const isMissing = () => newest && !store.versions.some(({ index }) => index === newest.index)
      for (let polls = 0; polls < STATE_POLLS_MAX && isMissing(); polls++)
        await delay(STATE_POLL_MS, options)
      const key = await this.#components.memberKeys?.current(view, options)
      yield* exportLines(view, store, { ...options, key })
    } finally {
      done()
    }
  }

  /**
   * Permanently destroys files, and seals a block that records the purge. The members delete the
   * data in the background.
   *
   * @throws the errors of {@link purgeFiles}
   */
  async purge(request: PurgeRequest, options: AbortOptions = {}): Promise<Purged> {
    const { metadata, clock = systemClock, peerId: by } = this.#components
    const purged = await purgeFiles(
      metadata,
      { ...request, by, nowMs: confirmedNow(clock) },
      options,
    )
    if (!request.dryRun) await this.seal(options)
    return purged
  }

  /**
   * Returns the current retention settings, which determine how long sealed states are kept and
   * locked.
   */
  async retention(options: AbortOptions = {}): Promise<Retention> {
    return retentionOf(await this.#read(options))
  }

  /**
   * Sets how long sealed states are retained and locked.
   *
   * @param options.force applies the change even if it makes retained states expire
   * @param options.dryRun only counts those states, and changes nothing
   * @returns the number of states that expire now but would have been kept under the old settings
   * @throws FAILED_PRECONDITION if states would expire and `force` is not set, or if the change
   *   would weaken the lock
   */
  async setRetention(
    retention: RetentionRule & { lockMs: number },
    {
      force = false,
      dryRun = false,
      ...options
    }: AbortOptions & { force?: boolean; dryRun?: boolean } = {},
  ): Promise<number> {
    const { metadata, clock = systemClock } = this.#components
    const view = await metadata.read(options)
    const blocks = retainedBlocks(view)
    checkLock(retentionOf(view), retention)
    const endingAt = (nowMs: number) => {
      const anyway = new Set(releasedBlocks(blocks, nowMs, retentionOf(view)))
      return releasedBlocks(blocks, nowMs, retention).filter((height) => !anyway.has(height))
    }
    // While a clock jump is unconfirmed, either time may be correct.
    const ending = [...new Set([confirmedNow(clock), clock.now()].flatMap(endingAt))]
    if (dryRun) return ending.length
    if (ending.length > 0 && !force) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `this change would immediately expire ${ending.length} of the history snapshots`,
        {
          hint: 'nothing was changed; an admin can force it',
        },
      )
    }
    await metadata.execute({ type: 'setRetention', ...retention }, options)
    return ending.length
  }

  #read({ signal, onStale }: ReadOptions): Promise<View> {
    return this.#components.metadata.read({ stale: true, onStale, ...(signal && { signal }) })
  }
}

/** Returns a block as a caller sees it, or undefined if they may read nothing of its state. */
function visibleBlock(
  view: View,
  caller: Caller | undefined,
  block: SignedBlock,
): VisibleBlock | undefined {
  const scope = pastScope(view, caller, block.index)
  if (scope === undefined) return block
  return scope.length === 0 ? undefined : { ...block, isPartlyHidden: true }
}

/** Returns the retained blocks whose states the caller may read in full, oldest first. */
function readableBlocks(view: View, caller: Caller | undefined) {
  return retainedBlocks(view).filter(({ index }) => pastScope(view, caller, index) === undefined)
}

/** Returns the retained states that this node has and the caller may read in full, oldest first. */
function keptStates(view: View, store: PageStore, caller: Caller | undefined): KeptState[] {
  return readableBlocks(view, caller).flatMap(({ height, timeMs, index }) => {
    const version = store.versions.find((stored) => stored.index === index)
    return version === undefined ? [] : [{ height, timeMs, version }]
  })
}

/**
 * Runs a generator-based search to completion and returns its result, periodically yielding to the
 * event loop.
 */
async function inTurns<T>(steps: Generator<void, T, undefined>, options: AbortOptions): Promise<T> {
  const turn = yieldEvery(TURN_ROWS)
  for (;;) {
    const step = steps.next()
    if (step.done) return step.value
    options.signal?.throwIfAborted()
    await turn()
  }
}

/** Returns the last block at or before `timeMs` whose state is retained. */
function blockUntil(view: View, timeMs: number): SignedBlock {
  const found = retainedBlocks(view).findLast((each) => each.timeMs <= timeMs)
  const block = found && blockAt(view, found.height)
  if (block !== undefined) return block
  throw new DpsError(
    'NOT_FOUND',
    `there is no history snapshot from before ${new Date(timeMs).toISOString()}`,
    {
      hint: 'list the blocks with: dps-node history ls',
    },
  )
}

async function blockByHash(
  view: View,
  name: string,
  options: AbortOptions,
): Promise<SignedBlock | undefined> {
  if (name.length < HASH_CHARS_MIN) return undefined
  const found: SignedBlock[] = []
  for await (const page of blocksBelow(view, Number.MAX_SAFE_INTEGER, options)) {
    found.push(...page.filter(({ hash }) => hash.startsWith(name.toLowerCase())))
  }
  if (found.length < 2) return found[0]
  throw new DpsError(
    'INVALID_ARGUMENT',
    `${found.length} blocks have a hash that starts with ${name}`,
  )
}

/** Yields the signed note at each height, or undefined if that block is missing. */
function* notesAt(
  view: View,
  heights: readonly number[],
): Generator<string | undefined, void, undefined> {
  for (const height of heights) yield noteAt(view, height)
}
