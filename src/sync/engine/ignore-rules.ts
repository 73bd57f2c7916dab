/**
 * Tracks what this computer ignores, and what it used to ignore until a change arrived from
 * elsewhere.
 *
 * Before sync changes `.dpsignore` or moves a folder, the patterns that would stop matching are
 * saved as *former* patterns. A new local entry that matches only former patterns is *exposed*, and
 * the pair asks for confirmation before uploading it. So is an unselected folder that the user has
 * moved into the selection.
 *
 * Former patterns are stored in the local folder, so that they survive the loss of the pair's
 * database. This computer's own patterns are saved there in advance, because its settings can be
 * lost or restored from a backup. Patterns that disappear together with a disk are saved
 * afterwards.
 */
import { type SyncItem, type SyncTree, withoutInterimNames } from '../plan/index.js'
import {
  type FolderSelection,
  IGNORE_FILE,
  isNegation,
  PathFilter,
  PatternList,
  patternOfPath,
  STATE_FOLDER,
} from './filter.js'
import type { LocalFolder } from './local-folder.js'

/**
 * Path of the file that stores former ignore patterns. It contains pattern lists separated by empty
 * lines, and a negation applies only within its own list.
 */
export const FORMER_FILE = `${STATE_FOLDER}/ignored-before`

export interface Exposure {
  /** The previously ignored entries that would now be uploaded (exposed). */
  items: SyncItem[]
  /**
   * Paths of the previously ignored entries, omitting any that are inside another listed folder.
   */
  paths: string[]
  /** The former ignore patterns that match the entries. */
  patterns: string[]
  /** Patterns to add to this computer's settings so that the entries stay ignored. */
  keeping: string[]
}

/**
 * Maintains a pair's current path filter and its former patterns, so that ignored files are not
 * uploaded without the user's consent.
 */
export class IgnoreRules {
  filter: PathFilter
  readonly #local: LocalFolder
  readonly #selection: FolderSelection
  /**
   * The simulated contents of `.dpsignore` and the former patterns file during a dry run, keyed by
   * path.
   */
  readonly #pretended = new Map<string, string>()

  constructor(local: LocalFolder, selection: FolderSelection) {
    this.#local = local
    this.#selection = selection
    this.filter = new PathFilter('', selection)
  }

  /**
   * Reloads `.dpsignore` and rebuilds the filter if it has changed.
   * @returns whether the file has changed
   * @throws if it cannot be read, because ignored files would otherwise be uploaded
   */
  async refresh(): Promise<boolean> {
    const patterns = await this.#text(IGNORE_FILE)
    if (patterns === this.filter.patterns) return false
    this.filter = new PathFilter(patterns, this.#selection)
    return true
  }

  /**
   * Checks whether a file is ignored by the patterns currently on disk, which may be newer than the
   * last scan.
   */
  async ignoresNow(path: string): Promise<boolean> {
    return (await this.#currentFilter()).isExcluded(path, false)
  }

  /**
   * Saves the patterns that are about to stop applying as former patterns. Call it before sync
   * replaces, moves or removes `.dpsignore`.
   * @param next the file's new text, or '' if it is unknown
   */
  async beforePatternsChange(next: string): Promise<void> {
    await this.#save(await this.#formerAfter(next))
  }

  /**
   * Saves former ignore patterns for the entries that would no longer be excluded after a folder
   * move. Call it before sync moves a folder.
   */
  async beforeMove(from: string, to: string): Promise<void> {
    const { disk } = this.#local
    // The user may have added a pattern since the scan.
    const filter = await this.#currentFilter()
    const former = await this.#former()
    if (!filter.dependsOnFolders && former.length === 0) return
    const isKeptHere = (path: string, isFolder: boolean) =>
      filter.isExcluded(path, isFolder) || former.some((list) => list.match(path, isFolder))
    const patterns: string[] = []
    const endings = ['']
    for (const ending of endings) {
      const isFolder = disk.stat(from + ending)?.kind === 'folder'
      if (isKeptHere(to + ending, isFolder)) continue
      if (isKeptHere(from + ending, isFolder))
        patterns.push(patternOfPath(withoutInterimNames(to + ending)))
      else if (isFolder)
        for (const name of disk.names(from + ending)) endings.push(`${ending}/${name}`)
    }
    await this.#save([...former.map(({ lines }) => lines), patterns])
  }

  /** Saves former ignore patterns for the new paths of excluded folders that the user has moved. */
  async saveMoved(paths: readonly string[], isDryRun: boolean): Promise<void> {
    if (paths.length === 0) return
    const former = (await this.#former()).map(({ lines }) => lines)
    await this.#save([...former, paths.map(withoutInterimNames).map(patternOfPath)], isDryRun)
  }

  /**
   * Finds the local entries that would be uploaded although a former pattern ignores them. Returns
   * undefined if there are none.
   */
  async exposure(tree: SyncTree): Promise<Exposure | undefined> {
    const former = await this.#former()
    if (former.length === 0) return undefined
    const exposed = new Map<SyncItem, string>()
    const [patterns, keeping] = [new Set<string>(), new Set<string>()]
    const isSelected = (folder: SyncItem) =>
      folder === tree.root || this.filter.isSelected(tree.pathOf(folder, 'local'))
    // A synced entry also counts if it has a new path, because it may have been moved to an ignored
    // location and edited there. On a case-insensitive disk, an ignored `A` can also replace a
    // synced `a`.
    const hasNewPath = (item: SyncItem): boolean => {
      if (item === tree.root) return false
      const { parent, name } = item.local!
      return parent !== item.base?.parent || name !== item.base.name || hasNewPath(parent)
    }
    const entries = [...tree.unsettled]
      .filter((item) => item.local && hasNewPath(item))
      .map((item) => ({ item, path: tree.pathOf(item, 'local'), isFolder: !!item.folder }))
      .filter(({ item }) => isSelected(item.folder ? item : item.local!.parent))
      .sort((a, b) => a.path.length - b.path.length)
    const isTop = (item: SyncItem) => !exposed.has(item.local!.parent)
    for (let list of former) {
      const hasNegation = list.lines.some(isNegation)
      // Several patterns may match the same entry, but a list reports only the last one.
      for (let matching = new Set<string>(); ; matching = new Set()) {
        for (const { item, path, isFolder } of entries) {
          const pattern = list.match(path, isFolder)
          if (pattern === undefined) continue
          exposed.set(item, path)
          matching.add(pattern)
          patterns.add(pattern)
          if (isTop(item))
            keeping.add(hasNegation ? patternOfPath(withoutInterimNames(path)) : pattern)
        }
        if (matching.size === 0) break
        list = new PatternList(list.lines.filter((line) => !matching.has(line)))
      }
    }
    const paths = [...exposed].flatMap(([item, path]) => (isTop(item) ? path : [])).sort()
    return paths.length === 0
      ? undefined
      : { items: [...exposed.keys()], paths, patterns: [...patterns], keeping: [...keeping] }
  }

  /**
   * Drops the given former ignore patterns, after the user has allowed the matching files to be
   * uploaded.
   */
  async release(patterns: readonly string[]): Promise<void> {
    await this.#save(await this.#formerWithout(patterns))
  }

  /**
   * Records this computer's ignore patterns in {@link FORMER_FILE}, so that if its settings are
   * lost, sync asks before uploading the files that they ignored.
   *
   * @param before this computer's patterns in the previous pass. Any that the user has since
   *   removed are dropped from the file
   */
  async saveOwnPatterns(before: readonly string[], isDryRun: boolean): Promise<void> {
    const lists = [...(await this.#formerWithout(before)), this.#selection.ignore ?? []]
    await this.#save(lists, isDryRun)
  }

  /**
   * Saves the patterns that have disappeared from `.dpsignore` as former patterns.
   * @param before the file's previous text
   */
  async saveLostPatterns(before: string, isDryRun: boolean): Promise<void> {
    await this.#save(await this.#formerAfter(this.filter.patterns, before), isDryRun)
  }

  /**
   * Behaves as if sync had written this text to `.dpsignore`, until {@link endDryRun} is called.
   */
  async pretend(next: string): Promise<void> {
    this.#pretended.set(FORMER_FILE, textOf(await this.#formerAfter(next)))
    this.#pretended.set(IGNORE_FILE, next)
  }

  /** Discards the simulated file contents of a dry run. */
  endDryRun(): void {
    this.#pretended.clear()
  }

  async #currentFilter(): Promise<PathFilter> {
    const patterns = await this.#text(IGNORE_FILE)
    return patterns === this.filter.patterns
      ? this.filter
      : new PathFilter(patterns, this.#selection)
  }

  async #formerAfter(next: string, previous?: string): Promise<(readonly string[])[]> {
    const before = PatternList.parse(previous ?? (await this.#text(IGNORE_FILE))).lines
    const former = (await this.#former()).map(({ lines }) => lines)
    return [...former, weakenedLines(before, PatternList.parse(next).lines)]
  }

  async #formerWithout(patterns: readonly string[]): Promise<string[][]> {
    const dropped = new Set(patterns)
    return (await this.#former()).map(({ lines }) => lines.filter((line) => !dropped.has(line)))
  }

  async #former(): Promise<PatternList[]> {
    return (await this.#text(FORMER_FILE)).split('\n\n').filter(Boolean).map(PatternList.parse)
  }

  async #save(lists: readonly (readonly string[])[], isDryRun = false): Promise<void> {
    const text = textOf(lists)
    if (isDryRun) this.#pretended.set(FORMER_FILE, text)
    else if (text !== (await this.#text(FORMER_FILE))) await this.#local.setText(FORMER_FILE, text)
  }

  async #text(path: string): Promise<string> {
    return this.#pretended.get(path) ?? (await this.#local.text(path))
  }
}

/**
 * Returns a pattern list that matches at least every path that is ignored by `before` but not by
 * `after`.
 */
function weakenedLines(before: readonly string[], after: readonly string[]): readonly string[] {
  const isExtended = before.every((line, at) => line === after[at])
  if (isExtended && !after.slice(before.length).some(isNegation)) return []
  if (after.some(isNegation)) return before
  const kept = new Set(after)
  return before.filter((line) => !kept.has(line))
}

/** Serializes the pattern lists, merging those without negations and dropping duplicates. */
function textOf(lists: readonly (readonly string[])[]): string {
  const plain = new Set(lists.filter((lines) => !lines.some(isNegation)).flat())
  const all = [[...plain], ...lists.filter((lines) => lines.some(isNegation))]
  const texts = all.filter((lines) => !lines.every(isNegation)).map((lines) => lines.join('\n'))
  return [...new Set(texts)].join('\n\n')
}
