/** Says which paths of a pair are synced. */
import ignore, { type Ignore } from 'ignore'
import { isInterimName, withoutInterimNames } from '../plan/index.js'

export const IGNORE_FILE = '.dpsignore'
/** In the local folder of a pair. It has the marker, unfinished downloads and the local trash. */
export const STATE_FOLDER = '.dps-sync'

/** Files that file managers and editors leave behind, and that mean nothing on another machine. */
const LITTER = /^(?:\.DS_Store|Thumbs\.db|desktop\.ini|~\$.*|\.~lock\..*#|\..+\.sw[px])$/is
/** The library remembers each path that it was asked about. */
const REMEMBERED_MAX = 10_000

/** The time to match a pattern grows steeply with its wildcards, and whoever may write to the folder can choose it. */
const WILDCARDS_MAX = 4
const DOUBLE_WILDCARDS_MAX = 2

function isAffordable(line: string): boolean {
  const wildcards = line.startsWith('#') ? [] : (line.match(/\*+/g) ?? [])
  const doubles = wildcards.filter(({ length }) => length > 1).length
  return wildcards.length - doubles <= WILDCARDS_MAX && doubles <= DOUBLE_WILDCARDS_MAX
}

export function isLitter(name: string): boolean {
  return LITTER.test(name)
}

/** Subfolders, relative to the folder of the pair. */
export interface FolderSelection {
  /** If there are any, other folders are not synced. Files in the folders above them are. */
  only: readonly string[]
  except: readonly string[]
}

/** An item with an interim name is always synced, so that its move can end. Its former name decides for its children. */
export class PathFilter {
  /** The text of `.dpsignore`. */
  readonly patterns: string
  /** The lines of it that have no effect, each with the reason. */
  readonly problems: readonly string[]
  readonly #lines: string[]
  readonly #selection: FolderSelection
  #matcher: Ignore | undefined
  #asked = 0

  constructor(patterns: string, selection: FolderSelection) {
    this.patterns = patterns
    const lines = patterns.split(/\r?\n/)
    this.#lines = lines.filter(isAffordable)
    this.problems = lines.flatMap((line, at) =>
      isAffordable(line) ? [] : `line ${at + 1} has too many wildcards, and ignores nothing`,
    )
    this.#selection = selection
  }

  isExcluded(path: string, isFolder: boolean): boolean {
    return this.isIgnored(path, isFolder) || (isFolder && !this.isSelected(path))
  }

  isIgnored(path: string, isFolder: boolean): boolean {
    const name = path.slice(path.lastIndexOf('/') + 1)
    if (name.toLowerCase() === STATE_FOLDER || (!isFolder && isLitter(name))) return true
    if (this.patterns === '' || path === IGNORE_FILE || isInterimName(name)) return false
    if (this.#asked++ % REMEMBERED_MAX === 0) {
      // With case, so that a path is ignored on all devices or on none.
      this.#matcher = ignore({ ignoreCase: false, allowRelativePaths: true }).add(this.#lines)
    }
    return this.#matcher!.ignores(withoutInterimNames(isFolder ? `${path}/` : path))
  }

  isSelected(path: string): boolean {
    if (isInterimName(path.slice(path.lastIndexOf('/') + 1))) return true
    const folder = withoutInterimNames(path)
    const { only, except } = this.#selection
    if (except.some((each) => isAtOrBelow(folder, each))) return false
    return (
      only.length === 0 ||
      only.some((each) => isAtOrBelow(folder, each) || isAtOrBelow(each, folder))
    )
  }
}

function isAtOrBelow(path: string, folder: string): boolean {
  return path === folder || path.startsWith(`${folder}/`)
}
