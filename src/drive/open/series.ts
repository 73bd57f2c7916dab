/** Tracks which commits of an open file belong together, so that they may replace each other. */
import type { EntryInfo } from '../../metadata/index.js'
import { AMEND_MS } from '../namespace/thinning-rule.js'

/** The namespace entry that a series last committed. */
interface LastCommit {
  readonly series: number
  version: number
  readonly originIndex: number
  /** The time at which the series last left a past version. */
  readonly sinceMs: number
}

/**
 * A series is a run of commits of one open file. A new series begins when a program makes its first
 * change, when another client writes, and when the entry is changed in any other way. The version
 * that a series finds is never thinned, so a client can lose only what it has written itself.
 */
export class CommitSeries {
  /** The time at which the file was opened on this node. */
  readonly openedMs: number
  /** Numbers of the past versions that a series has both written and replaced, oldest first. */
  versions: number[] = []
  /** The series that new changes belong to. */
  #current = 0
  /** The series that the file's finished state belongs to. */
  #finished = 0
  #last: LastCommit | undefined
  /** The client that made the latest change. */
  #client: string | undefined
  /** Whether more than one client has changed the file since it was opened. */
  #isShared = false
  /** Whether the unfinished changes may be those of more than one client. */
  #isMixed = false

  constructor(openedMs: number) {
    this.openedMs = openedMs
  }

  /** The key of the client that has made all changes, if there is only one. */
  get soleClient(): string | undefined {
    return this.#isShared ? undefined : this.#client
  }

  /** The series that the file's finished state belongs to. */
  get finished(): number {
    return this.#finished
  }

  /** Begins a new series, so that the version that the next commit replaces is kept. */
  restart(): void {
    this.#current++
  }

  /** Records that the client with this key is changing the file. */
  noteChange(client: string): void {
    if (this.#client !== undefined && this.#client !== client) {
      this.#isShared = true
      this.#isMixed = true
      this.restart()
    }
    this.#client = client
  }

  /** Records that the changes so far have become the file's finished state. */
  noteFinished(): void {
    this.#finished = this.#current
    if (this.#isMixed) this.restart()
    this.#isMixed = false
  }

  /** Checks whether a series wrote an entry, and nothing else has changed that entry since. */
  hasWritten(series: number, entry: EntryInfo | undefined): boolean {
    const last = this.#last
    if (last?.series !== series) return false
    return entry?.version === last.version && entry.origin?.index === last.originIndex
  }

  /** Checks whether the series has left a past version so recently that it needs no other. */
  isRecent(nowMs: number): boolean {
    const ageMs = nowMs - (this.#last?.sinceMs ?? Number.NEGATIVE_INFINITY)
    return ageMs >= 0 && ageMs < AMEND_MS
  }

  /**
   * Records a commit of new content.
   *
   * @param before the entry that the commit replaced
   * @param after the entry that it made, or undefined if that has already changed again
   */
  noteCommit(
    series: number,
    before: EntryInfo | undefined,
    after: EntryInfo | undefined,
    nowMs: number,
  ): void {
    if (after === undefined) this.#last = undefined
    else if (after.origin?.index === after.version)
      this.#last = { series, version: after.version, originIndex: after.version, sinceMs: nowMs }
    else if (this.hasWritten(series, before)) this.#last!.version = after.version
    // The content is the same as before, so it still belongs to whoever wrote it first.
    else this.#last = undefined
  }

  /** Records a commit that changed only attributes. */
  noteAttributes(versionBefore: number, version: number): void {
    if (this.#last?.version === versionBefore) this.#last.version = version
  }
}
