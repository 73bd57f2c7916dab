/**
 * Prints the entries that `put` stores, followed by a single summary of all the API calls that the
 * command made.
 */
import { posix } from 'node:path'
import type { PutAdded, PutEvent } from '../../api-protocol/index.js'
import type { CommandContext } from '../api/context.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, entries, shown, transferred } from '../output/format.js'
import type { PutRedundancy } from './put-batches.js'

/** Codes of the notices that don't affect the exit code. */
const HARMLESS = ['SKIPPED']

interface Sums {
  files: number
  directories: number
  symlinks: number
  sizeBytes: number
  newBytes: number
  failed: number
}

const NOTHING: Sums = {
  files: 0,
  directories: 0,
  symlinks: 0,
  sizeBytes: 0,
  newBytes: 0,
  failed: 0,
}

/**
 * Collects the events of one `put` command. Prints each entry as it is stored, and the totals at
 * the end.
 */
export class PutReport {
  readonly #context: CommandContext
  /** If true, only the CIDs of files are printed. */
  readonly #quiet: boolean
  readonly #sums: Sums = { ...NOTHING }
  readonly #startedAtMs = performance.now()
  #path = ''
  /**
   * Replication status of the stored files: the current number of copies, the target number of
   * copies, and the number of cluster members.
   */
  #places = { copies: 1, copiesWanted: 1, members: 1 }
  #hasPlaces = false
  #erasureCode = ''
  #partly = false
  /** Number of files for which only the date, policy or expiry changed. */
  #updated = 0
  /** Path of the first entry that was added. */
  #first: string | undefined
  /** True once at least one entry has been reported. */
  begun = false
  /** Paths of the files that were already stored, and did not get the put's weaker policy. */
  readonly keptPolicies: string[] = []

  constructor(context: CommandContext, { quiet }: { quiet: boolean }) {
    this.#context = context
    this.#quiet = quiet
  }

  /** Processes all events of one API call. Throws if the stream ends without a summary. */
  async follow(events: AsyncIterable<PutEvent>): Promise<void> {
    let done = false
    for await (const each of events) {
      done ||= each.event.case === 'summary'
      this.process(each)
    }
    if (!done) throw incompleteStreamError()
  }

  /**
   * Handles one event: prints an added entry or a notice, updates the progress bar, or adds a
   * summary to the totals.
   */
  process({ event }: PutEvent): void {
    if (event.case === 'summary') {
      const { path, files, directories, symlinks, sizeBytes, newBytes, failed } = event.value
      this.noteRedundancy(event.value)
      if (this.#path === '') this.#path = path
      this.#add({ files, directories, symlinks, sizeBytes, newBytes, failed })
    } else if (event.case === 'added') {
      this.#print(event.value)
    } else if (event.case === 'notice') {
      const { code, message } = event.value
      this.#context.noteAsIs(`note: ${message}`)
      if (!HARMLESS.includes(code)) this.#partly = true
    } else if (event.case === 'progress') {
      const { doneBytes, totalBytes, files, unreadBytes } = event.value
      const extra = files > 1 ? count(files, 'file') : ''
      this.#context.progress.update(doneBytes, totalBytes, extra, unreadBytes)
    }
  }

  /** Returns the path in the drive of the top-level file or folder. */
  get path(): string {
    return this.#path
  }

  /** Sets the top-level path. Call this first if the entries are stored by separate API calls. */
  begin(path: string): void {
    this.#path = path
  }

  /**
   * Returns true if the top-level entry was itself added, or false if files were added to an
   * existing folder.
   */
  get isNew(): boolean {
    return this.#first === this.#path
  }

  /** Reports an entry that an upload has stored, and adds it to the totals. */
  added(added: PutAdded): void {
    const { kind, sizeBytes, newBytes } = added
    this.#print(added)
    const sum = kind === 'file' ? 'files' : kind === 'directory' ? 'directories' : 'symlinks'
    this.#add({ [sum]: 1, sizeBytes, newBytes })
  }

  /** Notes the redundancy of some stored files. The summary shows the lowest one. */
  noteRedundancy({ copies, copiesWanted, members, erasureCode }: PutRedundancy): void {
    if (this.#hasPlaces && this.#places.copies <= copies) return
    this.#hasPlaces = true
    this.#places = { copies, copiesWanted, members }
    this.#erasureCode = erasureCode
  }

  /** Prints a note about a skipped entry, without counting it as a failure. */
  skipped(message: string): void {
    this.#context.noteAsIs(`note: ${message}`)
  }

  /** Reports an entry that could not be stored, and counts it as a failure. */
  failed(message: string): void {
    this.skipped(message)
    this.#add({ failed: 1 })
  }

  /**
   * Prints the summary and returns the exit code, which is 3 if the command succeeded only in part.
   */
  finish(): number {
    const context = this.#context
    context.progress.clear()
    const { failed } = this.#sums
    if (context.json) {
      context.value({ event: 'summary', path: this.#path, ...this.#sums, ...this.#places })
    } else {
      const elapsedMs = performance.now() - this.#startedAtMs
      if (!this.#quiet) context.printSummary(`put ${transferred({ ...this.#sums, elapsedMs })}`)
      if (!this.#quiet && this.#updated > 0) {
        const what = `only the date, policy or expiry changed for ${count(this.#updated, 'file')}`
        context.note(
          `note: ${what}; undo skips such updates and reverts the previous change instead`,
        )
      }
      if (failed > 0) context.note(`${entries(failed)} could not be stored`)
      const { copies, copiesWanted } = this.#places
      if (!this.#quiet && this.#sums.files > 0 && copies < copiesWanted) {
        const exist = copies === 1 ? '1 copy exists' : `${copies} copies exist`
        const mayFail =
          copies > 1
            ? `can tolerate the loss of ${count(copies - 1, 'machine')}`
            : 'have no redundancy'
        context.note(
          this.#erasureCode === ''
            ? `note: ${exist} so far; the target is ${copiesWanted}`
            : `note: for now, the files ${mayFail}; the remaining parts of the ${this.#erasureCode} erasure code will be written later`,
        )
      }
    }
    return this.#partly || failed > 0 ? EXIT_PARTIAL : 0
  }

  #add(sums: Partial<Sums>): void {
    for (const [name, value] of Object.entries(sums)) this.#sums[name as keyof Sums] += value
  }

  #print(added: PutAdded): void {
    this.begun = true
    this.#first ??= added.path
    const context = this.#context
    const { path, kind, cid, sizeBytes, chunks, newBytes, version, replaced, unchanged, updated } =
      added
    if (updated) this.#updated++
    if (added.keptPolicy) this.keptPolicies.push(path)
    if (context.json) {
      const known = { path, kind, cid: cid === '' ? null : cid, sizeBytes, chunks, newBytes }
      context.value({
        event: 'added',
        name: posix.basename(path),
        ...known,
        version,
        replaced,
        ...(unchanged && { unchanged }),
        ...(updated && { updated }),
      })
    } else if (this.#quiet) {
      if (cid !== '') context.line(cid)
    } else {
      const id = context.verbose ? `${cid || '-'} ` : ''
      const word = unchanged ? 'unchanged' : updated ? 'updated' : 'added'
      context.line(`${word} ${id}${shown(path)}${kind === 'directory' ? '/' : ''}`)
    }
  }
}
