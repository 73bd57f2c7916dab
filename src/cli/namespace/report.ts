/** Prints the entries that `put` stores, and one summary for all calls of a command. */
import { posix } from 'node:path'
import type { PutEvent } from '../../contract/index.js'
import type { CommandContext } from '../api/context.js'
import { unfinished } from '../api/unfinished.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, entries, shown, transferred } from '../output/format.js'

/** Notices that don't change the exit code. */
const HARMLESS = ['SKIPPED']

interface Added {
  path: string
  kind: string
  cid: string
  sizeBytes: number
  chunks: number
  newBytes: number
  version: number
  replaced: boolean
  unchanged: boolean
  updated?: boolean
}

interface Sums {
  files: number
  directories: number
  symlinks: number
  sizeBytes: number
  newBytes: number
  failed: number
}

interface Made {
  path: string
  version: number
  replaced?: boolean
  unchanged?: boolean
}

const NOTHING: Sums = {
  files: 0,
  directories: 0,
  symlinks: 0,
  sizeBytes: 0,
  newBytes: 0,
  failed: 0,
}

export class PutReport {
  readonly #context: CommandContext
  /** Prints only the CIDs of files. */
  readonly #quiet: boolean
  readonly #sums: Sums = { ...NOTHING }
  readonly #startedAtMs = performance.now()
  #path = ''
  /**
   * The number of nodes that store the files now, the number that will store them, and the number of cluster
   * members.
   */
  #places = { copies: 1, copiesWanted: 1, members: 1 }
  #erasureCode = ''
  #partly = false
  /** The number of files that have only got another date, policy or expiry. */
  #updated = 0
  /** Path of the first entry that was added. */
  #first: string | undefined
  /** True once an entry was printed. */
  begun = false

  constructor(context: CommandContext, { quiet }: { quiet: boolean }) {
    this.#context = context
    this.#quiet = quiet
  }

  /** Processes the events of one call. Rejects if they end without a summary. */
  async follow(events: AsyncIterable<PutEvent>): Promise<void> {
    let done = false
    for await (const each of events) {
      done ||= each.event.case === 'summary'
      this.process(each)
    }
    if (!done) throw unfinished()
  }

  process({ event }: PutEvent): void {
    if (event.case === 'summary') {
      const { path, files, directories, symlinks, sizeBytes, newBytes, failed } = event.value
      const { copies, copiesWanted, members } = event.value
      this.#places = { copies, copiesWanted, members }
      this.#erasureCode = event.value.erasureCode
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

  /** Path of the file, or of the folder that contains the others. */
  get path(): string {
    return this.#path
  }

  /** Call this first if the entries are put by separate calls. */
  begin(path: string): void {
    this.#path = path
  }

  /** False if the files were added to a folder that existed before. */
  get isNew(): boolean {
    return this.#first === this.#path
  }

  /** Reports a folder or a symlink that was created by a separate call. */
  made(
    kind: 'directory' | 'symlink',
    { path, version, replaced = false, unchanged = false }: Made,
  ): void {
    if (this.#path === '') this.#path = path
    const empty = { cid: '', sizeBytes: 0, chunks: 0, newBytes: 0 }
    this.#print({ ...empty, path, kind, version, replaced, unchanged })
    this.#add(kind === 'directory' ? { directories: 1 } : { symlinks: 1 })
  }

  skipped(message: string): void {
    this.#context.noteAsIs(`note: ${message}`)
  }

  /** One entry could not be put. */
  failed(message: string): void {
    this.skipped(message)
    this.#add({ failed: 1 })
  }

  finish(): number {
    const context = this.#context
    context.progress.clear()
    const { failed } = this.#sums
    if (context.json) {
      context.value({ event: 'summary', path: this.#path, ...this.#sums, ...this.#places })
    } else {
      const elapsedMs = performance.now() - this.#startedAtMs
      if (!this.#quiet) context.sumUp(`put ${transferred({ ...this.#sums, elapsedMs })}`)
      if (!this.#quiet && this.#updated > 0) {
        const what = `${count(this.#updated, 'file')} only got another date, policy or expiry`
        context.note(`note: ${what}; undo skips that, and takes the change before`)
      }
      if (failed > 0) context.note(`${entries(failed)} could not be put`)
      const { copies, copiesWanted } = this.#places
      if (!this.#quiet && this.#sums.files > 0 && copies < copiesWanted) {
        const exist = copies === 1 ? '1 copy exists' : `${copies} copies exist`
        const mayFail = ['no node', '1 node'][copies - 1] ?? `${copies - 1} nodes`
        context.note(
          this.#erasureCode === ''
            ? `note: ${exist} so far; ${copiesWanted} are wanted`
            : `note: ${mayFail} may fail so far; the missing parts of ${this.#erasureCode} follow`,
        )
      }
    }
    return this.#partly || failed > 0 ? EXIT_PARTLY : 0
  }

  #add(sums: Partial<Sums>): void {
    for (const [name, value] of Object.entries(sums)) this.#sums[name as keyof Sums] += value
  }

  #print(added: Added): void {
    this.begun = true
    this.#first ??= added.path
    const context = this.#context
    const { path, kind, cid, sizeBytes, chunks, newBytes, version, replaced, unchanged, updated } =
      added
    if (updated) this.#updated++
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
