/** Says which paths of a pair are synced. */
import { isUnfinishedMove } from '../../base/index.js'
import { IgnorePatterns, isPattern, tooComplexLines } from '../../parsing/index.js'
import { IGNORE_FILE, isInterimName, withoutInterimNames } from '../plan/index.js'

export { IGNORE_FILE, isPattern }

/** In the local folder of a pair. It has the marker, unfinished downloads and the local trash. */
export const STATE_FOLDER = '.dps-sync'

/** Files that file managers and editors leave behind, and that mean nothing on another machine. */
const LITTER = /^(?:\.DS_Store|Thumbs\.db|desktop\.ini|~\$.*|\.~lock\..*#|\..+\.sw[px])$/is

export function isLitter(name: string): boolean {
  return LITTER.test(name)
}

/** What one computer leaves out. Paths are relative to the folder of the pair. */
export interface FolderSelection {
  /** If there are any, other folders are not synced. Files in the folders above them are. */
  only: readonly string[]
  except: readonly string[]
  /** Patterns for this computer alone. @default none */
  ignore?: readonly string[]
}

export function isNegation(pattern: string): boolean {
  return pattern.startsWith('!')
}

/** A pattern for one path. A character with a meaning in patterns becomes a wildcard. */
export function patternOfPath(path: string): string {
  return `/${path.replace(/[\\*[\]\r\n]|\s$/g, '?')}`
}

/** Patterns as sync applies them: they never match `.dpsignore` itself, and they see through interim names. */
export class PatternList extends IgnorePatterns {
  static parse(text: string): PatternList {
    return new PatternList(text)
  }

  override match(path: string, isFolder: boolean): string | undefined {
    return path === IGNORE_FILE ? undefined : super.match(withoutInterimNames(path), isFolder)
  }
}

/** An item with an interim name is always synced, so that its move can end. Its former name decides for its children. */
export class PathFilter {
  /** The text of `.dpsignore`. */
  readonly patterns: string
  /** The lines of it that have no effect, each with the reason. */
  readonly problems: readonly string[]
  /** Apart, so that no negation in `.dpsignore` ends a pattern of this computer. */
  readonly #lists: PatternList[]
  readonly #selection: FolderSelection

  constructor(patterns: string, selection: FolderSelection) {
    this.patterns = patterns
    this.#lists = [PatternList.parse(patterns), new PatternList(selection.ignore ?? [])]
    this.problems = tooComplexLines(patterns).map(
      (line) => `line ${line} has too many wildcards, and ignores nothing`,
    )
    this.#selection = selection
  }

  /** Whether the move of a folder can change what is excluded in it. */
  get dependsOnFolders(): boolean {
    const { only, except } = this.#selection
    const hasPaths = this.#lists.some(({ lines }) => lines.some((line) => /\/./.test(line)))
    return hasPaths || only.length + except.length > 0
  }

  isExcluded(path: string, isFolder: boolean): boolean {
    return this.isIgnored(path, isFolder) || (isFolder && !this.isSelected(path))
  }

  isIgnored(path: string, isFolder: boolean): boolean {
    const name = path.slice(path.lastIndexOf('/') + 1)
    if (name.toLowerCase() === STATE_FOLDER || (!isFolder && isLitter(name))) return true
    if (isUnfinishedMove(name)) return true
    return !isInterimName(name) && this.#lists.some((list) => list.match(path, isFolder))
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

export function isAtOrBelow(path: string, folder: string): boolean {
  return path === folder || path.startsWith(`${folder}/`)
}
