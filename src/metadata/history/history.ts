/** The history of the metadata, as the API calls it: lists, makes and checks blocks. */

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
import { type ChainFault, type ChainSummary, checkChain } from '../../chain/index.js'
import type { Metadata, ReadOptions } from '../client/index.js'
import { isSameFile, purges } from '../contents/index.js'
import type { Change, View } from '../machine/index.js'
import { namesOfPath, ROOT_DIRECTORY, type ScopeOptions, statEntry } from '../namespace/index.js'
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
import { blocksToCheck } from './checked-blocks.js'
import { diffStates } from './diff.js'
import { exportLines } from './export.js'
import { type FoundContent, findFiles, findPath, type KeptState } from './find.js'
import type { MemberKeys } from './member-keys.js'
import { findMissing, type SealedContents } from './missing-contents.js'
import { PastView } from './past-view.js'
import { type Purged, type PurgeRequest, purgeFiles } from './purge.js'
import { type Restored, restorePath } from './restore.js'
import { SIGNING_MS } from './seal-schedule.js'

export interface HistoryComponents {
  metadata: Metadata
  current: CurrentReplica
  /** The cluster's time. @default this machine's */
  clock?: Pick<Clock, 'now' | 'confirmedNow'>
  /** Peer id of this node. */
  peerId: string
  memberKeys?: Pick<MemberKeys, 'current'>
  /** The contents that their last holders have reported as lost. @default none */
  reportedLost?: () => readonly Uint8Array[]
}

export type HistoryVerifyEvent =
  | ({ type: 'damaged' } & ChainFault)
  | { type: 'purged'; fileId: Uint8Array; timeMs: number; by: string }
  | ({ type: 'summary'; next?: number } & ChainSummary)

type VerifyOptions = AbortOptions & { share?: number; from?: number | undefined; days?: number }

interface OpenStates {
  view: View
  store: PageStore
  done(): void
}

const HASH_CHARS_MIN = 6
const ISO_TIME = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/
/** An export waits up to five seconds for the newest sealed state. */
const STATE_LOOK_MS = 50
const STATE_LOOKS_MAX = 100
/** Checking this many pages takes about two milliseconds. */
const TURN_PAGES = 32
/** A check with a `share` of the time rests after it has worked for so long. */
const VERIFY_BURST_MS = 200
/** The same for comparing rows. */
const TURN_ROWS = 128

export class History {
  readonly #components: HistoryComponents

  constructor(components: HistoryComponents) {
    this.#components = components
  }

  /**
   * The blocks, the newest first.
   *
   * @param options.before only blocks below this height
   */
  async *list(
    options: AbortOptions & { before?: number; limit?: number } = {},
  ): AsyncGenerator<SignedBlock[], void, undefined> {
    const { before = Number.MAX_SAFE_INTEGER, ...others } = options
    yield* blocksBelow(await this.#read(options), before, others)
  }

  /**
   * Finds a block.
   *
   * @param name a height, the beginning of a block's hash, or a time (ISO 8601, or like `5000ms ago`). A time means the
   * last block until then whose state is kept
   * @throws NOT_FOUND if there is no such block, INVALID_ARGUMENT if several hashes have this beginning
   */
  async show(name: string, options: AbortOptions = {}): Promise<SignedBlock> {
    const view = await this.#read(options)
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
   * The namespace as a block has sealed it. Once the cluster no longer keeps this state, reading it may fail
   * with DATA_LOSS.
   *
   * @throws NOT_FOUND if there is no such block, UNAVAILABLE if this node doesn't have its state
   */
  async stateAt(height: number, options: AbortOptions = {}): Promise<View> {
    const opened = await this.openStates(options)
    opened.done()
    return new PastView(opened.store, await this.#versionAt(height, opened, options))
  }

  /**
   * Reports which paths differ between two blocks.
   *
   * @param to 0: the newest block
   * @throws the errors of {@link stateAt}
   */
  async *diff(
    from: number,
    to: number,
    { scope, ...options }: AbortOptions & ScopeOptions = {},
  ): AsyncGenerator<Change[], void, undefined> {
    const opened = await this.openStates(options)
    try {
      const before = await this.#versionAt(from, opened, options)
      const newest = lastHeight(opened.view)
      const after = await this.#versionAt(to === 0 ? newest : to, opened, options)
      const turn = yieldEvery(TURN_ROWS)
      const page: Change[] = []
      for (const change of diffStates(opened.store, before, after, scope)) {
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
   * Finds when and where a content existed, or which contents a path had, in all states that this node has.
   *
   * @throws NOT_FOUND if none of these states contains it
   */
  async find(
    { path, fileId }: { path?: string; fileId?: Uint8Array },
    options: AbortOptions = {},
  ): Promise<FoundContent[]> {
    const { view, store, done } = await this.openStates(options)
    try {
      const states = keptStates(view, store)
      const place = { directoryId: ROOT_DIRECTORY, names: namesOfPath(path ?? '/') }
      const steps =
        fileId === undefined
          ? findPath(store, states, { path: path ?? '/', place }, view)
          : findFiles(store, states, (file) => isSameFile(file.fileId, fileId))
      const found = await inTurns(steps, options)
      if (found.length > 0) return found
      throw new DpsError('NOT_FOUND', 'no sealed state contains it', {
        hint: 'list the blocks with: dps-node history ls',
      })
    } finally {
      done()
    }
  }

  /** Finds the files of kept states that can't be restored, because the cluster no longer has their contents. */
  async contents(options: AbortOptions = {}): Promise<SealedContents> {
    const { view, store, done } = await this.openStates(options)
    try {
      const lost = this.#components.reportedLost?.()
      const found = await inTurns(findMissing(store, keptStates(view, store), view, lost), options)
      return { ...found, unreadStates: retainedBlocks(view).length - found.states }
    } finally {
      done()
    }
  }

  /**
   * Opens the stored states. Call `done` after reading: until then, none of them is deleted.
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
    const { index, timeMs } = await this.show(String(height), options)
    const version = store.versions.find((stored) => stored.index === index)
    if (version !== undefined) return version
    const time = new Date(timeMs).toISOString()
    if (!retainedBlocks(view).some((block) => block.height === height)) {
      throw new DpsError('NOT_FOUND', `the state of block ${height} (${time}) is no longer kept`, {
        hint: 'choose the nearest time instead, for example: dps-node ls / --at 7d',
      })
    }
    throw new DpsError(
      'UNAVAILABLE',
      `this node doesn't have the state of block ${height} (${time}) yet`,
      {
        hint: 'it gets the state from other members; try again later, or ask another member',
      },
    )
  }

  /**
   * Gives a path, with everything below it, the state that it had in a block. Entries that were added since
   * then stay. The current state is sealed first, so that this can be reverted too.
   *
   * @param options.to where the path goes instead
   * @param options.version see {@link restorePath}
   * @throws the errors of {@link stateAt}; NOT_FOUND if the path didn't exist. If it fails later, what was
   * restored until then stays
   */
  async restore(
    height: number,
    path: string,
    { to = path, version, ...options }: AbortOptions & { to?: string; version?: number } = {},
  ): Promise<Restored> {
    const { metadata, peerId } = this.#components
    const placeOf = (text: string) => ({ directoryId: ROOT_DIRECTORY, names: namesOfPath(text) })
    const places = { from: placeOf(path), to: placeOf(to), version }
    const opened = await this.openStates(options)
    try {
      const past = new PastView(opened.store, await this.#versionAt(height, opened, options))
      statEntry(past, places.from)
      await this.seal(options)
      const now = await metadata.read(options)
      return await restorePath({ metadata, peerId, past, now }, places, options)
    } finally {
      opened.done()
    }
  }

  /**
   * Seals the current state before a change that removes much. Doesn't wait for the signatures. If an earlier seal is
   * still being signed, that one is enough.
   */
  async sealBefore(options: AbortOptions = {}): Promise<void> {
    const seal = readSeal(await this.#read(options))
    if (seal !== undefined && agreedRoot(seal) === undefined) return
    await this.#components.metadata.execute(newSeal(), options)
  }

  /**
   * Seals the metadata now. A failure doesn't mean that there will be no block: the voters may sign it later.
   *
   * @returns the first block that contains everything up to this call
   * @throws DEADLINE_EXCEEDED if the voters don't sign it in time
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
   * Checks all blocks, and the sealed states that this node has.
   *
   * @param options.share the largest part of the time that it takes
   * @param options.days see {@link blocksToCheck}
   * @param options.from limits the blocks to the latest, those of the kept states, and some from this height on. The
   * summary then has the `next` height to go on with
   */
  async *verify({
    share = 1,
    from,
    days,
    ...options
  }: VerifyOptions = {}): AsyncGenerator<HistoryVerifyEvent, void, undefined> {
    const view = await this.#read(options)
    // Opening creates the store's files, which would wake the disk of an idle node for nothing.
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
   * Returns the lines of a file with which the blocks can be checked anywhere.
   *
   * @throws DATA_LOSS if something is damaged
   */
  async *export(options: AbortOptions = {}): AsyncGenerator<string[], void, undefined> {
    // The block that another member has just sealed may not be here yet. Without a quorum, the local blocks must do.
    await this.#components.metadata.read({ ...options, onStale: () => {} })
    const { view, store, done } = await this.openStates(options)
    try {
      // Each member stores its copy of a state a moment after the seal. A rebuild needs the newest one.
      const newest = blockAt(view, lastHeight(view))
      const isMissing = () => newest && !store.versions.some(({ index }) => index === newest.index)
      for (let looks = 0; looks < STATE_LOOKS_MAX && isMissing(); looks++)
        await delay(STATE_LOOK_MS, options)
      const key = await this.#components.memberKeys?.current(view, options)
      yield* exportLines(view, store, { ...options, key })
    } finally {
      done()
    }
  }

  /**
   * Destroys files for good, and seals that this happened. The members delete the bytes in the background.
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

  async retention(options: AbortOptions = {}): Promise<Retention> {
    return retentionOf(await this.#read(options))
  }

  /**
   * Sets for how long sealed states are kept, and locked.
   *
   * @param options.force also if kept states end because of it
   * @param options.dryRun changes nothing
   * @returns the number of states that end now, and would have stayed
   * @throws FAILED_PRECONDITION if there are such states, or if this would weaken the lock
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
    // While a jump of the clock is doubted, either time may be the right one.
    const ending = [...new Set([confirmedNow(clock), clock.now()].flatMap(endingAt))]
    if (dryRun) return ending.length
    if (ending.length > 0 && !force) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `${ending.length} of the sealed states would end now`,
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

/** The kept states that this node has, the oldest first. */
function keptStates(view: View, store: PageStore): KeptState[] {
  return retainedBlocks(view).flatMap(({ height, timeMs, index }) => {
    const version = store.versions.find((stored) => stored.index === index)
    return version === undefined ? [] : [{ height, timeMs, version }]
  })
}

/** Runs a search that yields after each row, and lets other work run in between. */
async function inTurns<T>(steps: Generator<void, T, undefined>, options: AbortOptions): Promise<T> {
  const turn = yieldEvery(TURN_ROWS)
  for (;;) {
    const step = steps.next()
    if (step.done) return step.value
    options.signal?.throwIfAborted()
    await turn()
  }
}

/** The last block until this time whose state is kept. */
function blockUntil(view: View, timeMs: number): SignedBlock {
  const found = retainedBlocks(view).findLast((each) => each.timeMs <= timeMs)
  const block = found && blockAt(view, found.height)
  if (block !== undefined) return block
  throw new DpsError(
    'NOT_FOUND',
    `no block is kept from before ${new Date(timeMs).toISOString()}`,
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
  throw new DpsError('INVALID_ARGUMENT', `${found.length} blocks have a hash with ${name}`)
}

/** Undefined for a missing block. */
function* notesAt(
  view: View,
  heights: readonly number[],
): Generator<string | undefined, void, undefined> {
  for (const height of heights) yield noteAt(view, height)
}
