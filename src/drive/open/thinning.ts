/**
 * Keeps programs that commit all the time, such as databases, from filling the drive with versions
 * and the trash with journals. See docs/internals/namespace.md#thinning.
 *
 * Every decision rests on commits that this node made itself, never on a client's claim. What it
 * knows is kept only in memory, so after a restart the remaining versions simply expire.
 */
import { TEMPORARY_FILE_MS } from '../../api-protocol/index.js'
import {
  confirmedNow,
  DAY_MS,
  HOUR_MS,
  PacedWorker,
  systemTime,
  type WallClock,
} from '../../base/index.js'
import {
  type CommandOf,
  type EntryInfo,
  entryIn,
  historyUntilMs,
  nextVersion,
  PAST_VERSIONS_MAX,
  pastVersionOf,
  type StateClient,
  TEMPORARY_VERSIONS_MAX,
  type View,
  versionsAt,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { surplusVersions } from '../namespace/thinning-rule.js'
import type { EntryPlace, NamedFile } from './named-file.js'
import { keyOf } from './named-files.js'
import type { CommitSeries } from './series.js'

/**
 * Time after its last commit for which a file's versions are still thinned. By then, they have
 * reached the last tier, and the hourly snapshots that contained them have expired.
 */
const AGEING_MS = 3 * DAY_MS
/** Maximum number of files whose versions are thinned. The least recently committed drops out. */
const AGEING_FILES_MAX = 10_000

export interface ThinningComponents {
  metadata: StateClient
  clock: WallClock
  log: Log
}

/** A commit of new content that is about to be made. */
export interface PlannedCommit {
  /** Whether the commit may replace the entry without leaving a past version. */
  readonly amends: boolean
  /** Records that the commit was made. `view` must include it. Never rejects. */
  done(outcome: { version: number; replaced: boolean }, view: View): Promise<void>
}

/** A file that a client has just created, and that nobody else has changed. */
interface YoungFile {
  readonly client: string
  readonly createdMs: number
  readonly createdIndex: number
  /** The entry's version and `origin.index` after the client's last commit. */
  version: number
  originIndex: number | undefined
}

/** Decides which versions of open files are kept, and which removed files skip the trash. */
export class Thinning {
  readonly #components: ThinningComponents
  readonly #worker: PacedWorker
  /** The files whose versions may need thinning, with the time of the next check. */
  readonly #ageing = new Map<CommitSeries, number>()
  /** The files that were created a moment ago, by location, in the order of their first commit. */
  readonly #young = new Map<string, YoungFile>()

  constructor(components: ThinningComponents) {
    this.#components = components
    this.#worker = new PacedWorker(
      { ...systemTime, log: components.log },
      (signal) => this.#thinDue(signal),
      { name: 'version-thinning', retryMaxMs: 60_000 },
    )
  }

  /** Starts thinning older versions in the background. */
  start(): void {
    this.#worker.start()
  }

  /** Stops the background work. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /**
   * Plans the commit of a file's finished state.
   *
   * @param entry the entry that the commit replaces. The commit must expect its version
   */
  plan(
    { series, file }: NamedFile,
    place: EntryPlace,
    entry: EntryInfo | undefined,
  ): PlannedCommit {
    const { clock } = this.#components
    const { finished } = series
    const isOwn = series.hasWritten(finished, entry) && !file.isLent
    return {
      amends: isOwn && series.isRecent(clock.now()),
      done: async ({ version, replaced }, view) => {
        const found = entryIn(view, place.directoryId, place.name)
        const after = found?.version === version ? found : undefined
        series.noteCommit(finished, entry, after, clock.now())
        this.#noteYoung(series, place, replaced ? entry : 'created', after)
        if (!isOwn || after?.origin?.index !== version) return
        // The folder may have been removed, in which case the version just isn't thinned.
        const [past] = await versionsOf(view, place, 1).catch(() => [])
        if (past?.untilIndex === version) this.#age(series, past.number)
      },
    }
  }

  /** Records a commit that changed only the attributes of an open file. */
  noteAttributes({ series, place, file }: NamedFile, version: number): void {
    series.noteAttributes(file.committed.version, version)
    const young = place && this.#young.get(keyOf(place))
    if (young?.version === file.committed.version && young.client === series.soleClient)
      young.version = version
  }

  #noteYoung(
    { soleClient: client, openedMs: createdMs }: CommitSeries,
    place: EntryPlace,
    before: EntryInfo | 'created' | undefined,
    after: EntryInfo | undefined,
  ): void {
    const key = keyOf(place)
    const known = this.#young.get(key)
    this.#young.delete(key)
    if (client === undefined || after === undefined) return
    const last = { version: after.version, originIndex: after.origin?.index }
    if (before === 'created')
      this.#young.set(key, { client, createdMs, createdIndex: after.version, ...last })
    else if (known?.client === client && isUnchanged(known, before))
      this.#young.set(key, { ...known, ...last })
  }

  /**
   * Returns the description of a temporary file for the `remove` command, or undefined if the file
   * belongs in the trash.
   *
   * @param client the key of the client that is removing the file
   */
  async temporaryAt(place: EntryPlace, client: string): Promise<CommandOf<'remove'>['temporary']> {
    const young = this.#young.get(keyOf(place))
    if (young?.client !== client || !this.#isYoung(young)) return undefined
    const view = await this.#components.metadata.read({ stale: true })
    const entry = entryIn(view, place.directoryId, place.name)
    if (!isUnchanged(young, entry)) return undefined
    const { version, createdIndex, originIndex } = young
    if (originIndex === createdIndex) return { version, createdIndex, versions: [] }
    const versions = (await versionsOf(view, place, TEMPORARY_VERSIONS_MAX + 1))
      .filter(({ untilIndex }) => untilIndex > createdIndex)
      .map(({ number }) => number)
    return versions.length > TEMPORARY_VERSIONS_MAX
      ? undefined
      : { version, createdIndex, versions }
  }

  #isYoung({ createdMs }: YoungFile): boolean {
    const ageMs = this.#components.clock.now() - createdMs
    return ageMs >= 0 && ageMs <= TEMPORARY_FILE_MS
  }

  /** Forgets the files that have become too old to be temporary. Call it every few seconds. */
  forgetOld(): void {
    for (const [key, young] of this.#young) if (!this.#isYoung(young)) this.#young.delete(key)
  }

  #age(series: CommitSeries, number: number): void {
    series.versions.push(number)
    this.#ageing.delete(series)
    this.#ageing.set(series, 0)
    if (this.#ageing.size > AGEING_FILES_MAX) this.#ageing.delete(this.#ageing.keys().next().value!)
    this.#worker.wake()
  }

  async #thinDue(signal: AbortSignal): Promise<number | undefined> {
    const { clock } = this.#components
    for (const [series, dueMs] of [...this.#ageing]) {
      if (dueMs > clock.now()) continue
      // All files are due at the same time, so that the disks of an idle node wake up only once.
      this.#ageing.set(series, (Math.floor(clock.now() / HOUR_MS) + 1) * HOUR_MS)
      await this.#thin(series, signal)
    }
    return this.#ageing.size === 0 ? undefined : HOUR_MS - (clock.now() % HOUR_MS)
  }

  async #thin(series: CommitSeries, signal: AbortSignal): Promise<void> {
    const { metadata, clock } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const left = series.versions.flatMap((number) => pastVersionOf(view, number) ?? [])
    series.versions = left.map(({ number }) => number)
    const newestMs = left.at(-1)?.endedAtMs ?? 0
    const nowMs = confirmedNow(clock, left[0]?.endedAtMs)
    if (left.length < 2 || nowMs - newestMs > AGEING_MS) this.#ageing.delete(series)
    const versions = []
    for (const version of surplusVersions(left, nowMs).slice(0, PAST_VERSIONS_MAX)) {
      if (historyUntilMs(view, version) > 0) continue
      const next = await nextVersion(view, version, { signal })
      if (next !== undefined) versions.push({ version: version.number, next })
    }
    if (versions.length > 0) await metadata.execute({ type: 'thinVersions', versions }, { signal })
  }
}

function isUnchanged({ version, originIndex }: YoungFile, entry: EntryInfo | undefined): boolean {
  return entry?.version === version && entry.origin?.index === originIndex
}

function versionsOf(view: View, { directoryId, name }: EntryPlace, limit: number) {
  return versionsAt(view, { directoryId, names: [name] }, { limit })
}
