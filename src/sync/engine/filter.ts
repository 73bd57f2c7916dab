/** Decides which paths of a pair are synced. */
import { isUnfinishedMove } from '../../base/index.js'
import { IgnorePatterns, isPattern, tooComplexLines } from '../../parsing/index.js'
import { IGNORE_FILE, isInterimName, withoutInterimNames } from '../plan/index.js'

export { IGNORE_FILE, isPattern }

/**
 * Name of the hidden folder, inside a pair's local folder, that holds the marker, partial downloads
 * and the local trash.
 */
export const STATE_FOLDER = '.dps-sync'

/**
 * Matches temporary and metadata files that file managers and editors leave behind, which are
 * meaningless on another machine.
 */
const LITTER = /^(?:\.DS_Store|Thumbs\.db|desktop\.ini|~\$.*|\.~lock\..*#|\..+\.sw[px])$/is

/**
 * Checks whether a name belongs to a temporary or metadata file of an editor or file manager, such
 * as `.DS_Store`.
 */
export function isJunkFile(name: string): boolean {
  return LITTER.test(name)
}

/** Selective sync settings of one computer. Paths are relative to the pair's folder. */
export interface FolderSelection {
  /**
   * If not empty, only these folders are synced, along with the files directly inside their
   * ancestors.
   */
  only: readonly string[]
  except: readonly string[]
  /**
   * Ignore patterns that apply only to this computer.
   * @default none
   */
  ignore?: readonly string[]
}

/**
 * Checks whether an ignore pattern is a negation, which re-includes paths that an earlier pattern
 * ignores.
 */
export function isNegation(pattern: string): boolean {
  return pattern.startsWith('!')
}

/**
 * Returns an ignore pattern that matches the given path. Characters that are special in patterns
 * are replaced with the `?` wildcard.
 */
export function patternOfPath(path: string): string {
  return `/${path.replace(/[\\*[\]\r\n]|\s$/g, '?')}`
}

/**
 * A list of ignore patterns with sync's special rules. They never match `.dpsignore` itself, and an
 * item with a temporary name during a move is matched by its original name.
 */
export class PatternList extends IgnorePatterns {
  /** Parses the text of an ignore file. */
  static parse(text: string): PatternList {
    return new PatternList(text)
  }

  /** Returns the pattern that ignores the path, or undefined if the path is not ignored. */
  override match(path: string, isFolder: boolean): string | undefined {
    return path === IGNORE_FILE ? undefined : super.match(withoutInterimNames(path), isFolder)
  }
}

/**
 * Combines `.dpsignore` with this computer's patterns and folder selection. An item with an interim
 * name is always synced so that its move can complete, and its children are filtered by its
 * original name.
 */
export class PathFilter {
  /** The text of `.dpsignore`. */
  readonly patterns: string
  /** A message for each line of `.dpsignore` that has no effect. */
  readonly problems: readonly string[]
  /**
   * The shared and the local patterns. They are separate lists so that a negation in `.dpsignore`
   * cannot override a pattern of this computer.
   */
  readonly #lists: PatternList[]
  readonly #selection: FolderSelection

  constructor(patterns: string, selection: FolderSelection) {
    this.patterns = patterns
    this.#lists = [PatternList.parse(patterns), new PatternList(selection.ignore ?? [])]
    this.problems = tooComplexLines(patterns).map(
      (line) => `line ${line} has too many wildcards and has no effect`,
    )
    this.#selection = selection
  }

  /** Whether moving a folder can change which of its entries are excluded. */
  get dependsOnFolders(): boolean {
    const { only, except } = this.#selection
    const hasPaths = this.#lists.some(({ lines }) => lines.some((line) => /\/./.test(line)))
    return hasPaths || only.length + except.length > 0
  }

  /**
   * Checks whether a path is left out of sync, either because it is ignored or because it is an
   * unselected folder.
   */
  isExcluded(path: string, isFolder: boolean): boolean {
    return this.isIgnored(path, isFolder) || (isFolder && !this.isSelected(path))
  }

  /** Checks whether a path is ignored, either by a pattern or by one of the built-in rules. */
  isIgnored(path: string, isFolder: boolean): boolean {
    const name = path.slice(path.lastIndexOf('/') + 1)
    if (name.toLowerCase() === STATE_FOLDER || (!isFolder && isJunkFile(name))) return true
    if (isUnfinishedMove(name)) return true
    return !isInterimName(name) && this.#lists.some((list) => list.match(path, isFolder))
  }

  /** Checks whether a folder is in the `only` list, or contains one that is. */
  leadsToSelection(path: string): boolean {
    return this.#selection.only.some((each) => isAtOrBelow(each, path))
  }

  /** Checks whether a folder is synced according to the `only` and `except` lists. */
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

/** Checks whether `path` is `folder` itself or lies below it. */
export function isAtOrBelow(path: string, folder: string): boolean {
  return path === folder || path.startsWith(`${folder}/`)
}
