/** Decides which entries of a local folder are published: not the hidden ones, and not those that a `.dpsignore` lists. */
import { isUtf8 } from 'node:buffer'
import { readFile, stat } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import { DpsError, IGNORE_FILE, toDpsError } from '../base/index.js'
import { localPath, readableName } from '../content/index.js'
import { IgnorePatterns, tooComplexLines } from '../parsing/index.js'
import type { ExcludedEntries } from './types.js'

/** Maximum size of a `.dpsignore`. Sync has the same limit. */
const IGNORE_FILE_BYTES_MAX = 1024 * 1024
/** Maximum number of excluded entries that are reported by name. With paths of 4 KiB, they still fit into one message. */
const EXCLUDED_LISTED_MAX = 100

export interface PublishFilterInit {
  /** Also publishes entries whose names begin with a dot. @default false */
  hidden?: boolean | undefined
  /** Receives the entries that are excluded. Several filters may share it. */
  excluded?: ExcludedEntries
}

/**
 * The filter for one published folder. `listFolder` applies it, and must list each folder before its subfolders.
 *
 * A `.dpsignore` applies to its own folder and everything below it. A negation has an effect only within its file, so
 * a subfolder can't publish what a folder above it excludes. Files above the root are not read, because the CID of a
 * folder must not depend on where the folder is. The root itself is never excluded.
 */
export class PublishFilter {
  readonly #root: string
  readonly #init: PublishFilterInit
  /** By the absolute path of their folder. */
  readonly #patterns = new Map<string, IgnorePatterns>()

  constructor(root: string, init: PublishFilterInit) {
    this.#root = resolve(root)
    this.#init = init
  }

  /**
   * Reads the rules for a folder, and returns a function that tells whether one of its entries is published. That
   * function records the entries that it rejects, so call it once for each. `isFolder` is undefined if the kind is unknown.
   *
   * @param names all entries of the folder
   * @throws FAILED_PRECONDITION if the folder has a `.dpsignore` that can't be read or applied completely
   */
  async open(
    given: string,
    names: readonly string[],
  ): Promise<(name: string, isFolder: boolean | undefined) => boolean> {
    const folder = resolve(given)
    if (names.includes(IGNORE_FILE)) {
      this.#patterns.set(folder, await readPatterns(join(folder, IGNORE_FILE)))
    }
    const lists = this.#listsFor(folder)
    const reported = join(basename(this.#root), relative(this.#root, folder))
    const isIgnored = (name: string, isFolder: boolean) =>
      lists.some(
        ({ patterns, prefix }) =>
          patterns.match((prefix + name).normalize(), isFolder) !== undefined,
      )
    const { hidden, excluded } = this.#init
    return (name, isFolder) => {
      const isHidden = !hidden && name.startsWith('.')
      // A pattern comes first, because `--hidden` would not bring such an entry back.
      const ignored = isIgnored(name, isFolder ?? true) || isIgnored(name, isFolder ?? false)
      if (!ignored && !isHidden) return true
      if (excluded === undefined) return false
      excluded[ignored ? 'ignored' : 'hidden']++
      if (excluded.paths.length < EXCLUDED_LISTED_MAX) {
        excluded.paths.push(readableName(`${withSlashes(reported)}/${name}${isFolder ? '/' : ''}`))
      }
      return false
    }
  }

  /** Returns the patterns of the folder and its ancestors, each with the path from their own folder to this one. */
  #listsFor(folder: string): { patterns: IgnorePatterns; prefix: string }[] {
    const lists = []
    for (let above = folder, prefix = ''; ; above = dirname(above)) {
      const patterns = this.#patterns.get(above)
      if (patterns !== undefined) lists.push({ patterns, prefix })
      if (above === this.#root || above === dirname(above)) return lists
      prefix = `${basename(above)}/${prefix}`
    }
  }
}

function withSlashes(path: string): string {
  return path.replaceAll(sep, '/')
}

/** Follows a symlink, because people link `.dpsignore` to `.gitignore`. */
async function readPatterns(path: string): Promise<IgnorePatterns> {
  // The error has no cause, because a walker would take a system error for one that concerns only this entry.
  const refusal = (problem: string) =>
    new DpsError('FAILED_PRECONDITION', `${readableName(path)} ${problem}`, {
      hint: 'its folder was not published, because it may contain private files; fix or remove that file',
    })
  const unreadable = (error: unknown) => {
    throw refusal(`can't be read (${toDpsError(error).message})`)
  }
  const stats = await stat(localPath(path)).catch(unreadable)
  if (!stats.isFile() || stats.size > IGNORE_FILE_BYTES_MAX) {
    throw refusal('must be a regular file of at most 1 MiB')
  }
  const bytes = await readFile(localPath(path)).catch(unreadable)
  // Windows PowerShell writes UTF-16 or a legacy code page, and no such pattern would match.
  if (bytes.includes(0) || !isUtf8(bytes)) throw refusal('is not UTF-8 text')
  // macOS stores accents in names as separate characters, and editors don't.
  const text = new TextDecoder().decode(bytes).normalize()
  const [line] = tooComplexLines(text)
  if (line !== undefined) throw refusal(`has too many wildcards in line ${line}`)
  return new IgnorePatterns(text)
}
