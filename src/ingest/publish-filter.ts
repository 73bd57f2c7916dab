/**
 * Decides which entries of a local folder are published. Hidden entries and entries that match a
 * `.dpsignore` are excluded.
 */
import { isUtf8 } from 'node:buffer'
import { readFile, stat } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve, sep } from 'node:path'
import { DpsError, IGNORE_FILE, toDpsError } from '../base/index.js'
import { localPath, readableName } from '../content/index.js'
import { IgnorePatterns, tooComplexLines } from '../parsing/index.js'
import type { ExcludedEntries } from './types.js'

/** Maximum size, in bytes, of a `.dpsignore` file. Sync uses the same limit. */
const IGNORE_FILE_BYTES_MAX = 1024 * 1024
/**
 * Maximum number of excluded entries that are reported by name. Even with 4 KiB paths, they fit
 * into one message.
 */
const EXCLUDED_LISTED_MAX = 100

export interface PublishFilterInit {
  /**
   * Also publishes entries whose names start with a dot.
   *
   * @default false
   */
  hidden?: boolean | undefined
  /** Collects the excluded entries. Several filters may share one object. */
  excluded?: ExcludedEntries
}

/**
 * Filters the entries of one published folder tree. It is applied by `listFolder`, and each folder
 * must be listed before its subfolders.
 *
 * A `.dpsignore` applies to its own folder and everything under it. A negated pattern has an effect
 * only within its own file, so a subfolder cannot re-include what a parent folder excludes. Ignore
 * files above the root are not read, because a folder's CID must not depend on the folder's
 * location. The root itself is never excluded.
 */
export class PublishFilter {
  readonly #root: string
  readonly #init: PublishFilterInit
  /** The parsed `.dpsignore` files, by the absolute path of their folder. */
  readonly #patterns = new Map<string, IgnorePatterns>()

  constructor(root: string, init: PublishFilterInit) {
    this.#root = resolve(root)
    this.#init = init
  }

  /**
   * Loads the rules for a folder, and returns a predicate that reports whether one of its entries
   * is published. The predicate records the entries that it rejects, so call it only once per
   * entry. `isFolder` is undefined if the entry's type is unknown.
   *
   * @param names the names of all entries in the folder
   * @throws FAILED_PRECONDITION if the folder has a `.dpsignore` that cannot be read or fully
   *   applied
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
      // Report a pattern match in preference to "hidden", because `--hidden` would not include such
      // an entry.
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

  /**
   * Returns the ignore patterns of `folder` and its ancestors. Each `prefix` is the relative path
   * from the ignore file's folder to `folder`.
   */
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

/**
 * Reads and parses a `.dpsignore` file. Follows symbolic links, because users often link
 * `.dpsignore` to `.gitignore`.
 */
async function readPatterns(path: string): Promise<IgnorePatterns> {
  // Don't attach a cause, because the walker would treat a system error as affecting only this
  // entry.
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
  // Windows PowerShell writes UTF-16 or a legacy code page, in which case none of the patterns
  // would match.
  if (bytes.includes(0) || !isUtf8(bytes)) throw refusal('is not UTF-8 text')
  // Normalize, because macOS stores accents in file names as separate combining characters, while
  // editors don't.
  const text = new TextDecoder().decode(bytes).normalize()
  const [line] = tooComplexLines(text)
  if (line !== undefined) throw refusal(`has too many wildcards on line ${line}`)
  return new IgnorePatterns(text)
}
